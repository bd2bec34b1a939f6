package utl

import (
	"bufio"
	"encoding/json"
	"fmt"
	"strings"

	"etcd.alt/internal/display"
)

// column is a value that a command prints, with its names in the formats "fields" and "table".
type column struct {
	field, header string
	value         any // as the format "fields" prints it
	text          string
}

// show writes the columns as one row in the selected format. For JSON, it encodes the argument message instead.
func (t *tool) show(columns []column, message any) error {
	var row, header []string
	for _, c := range columns {
		if c.text == "" {
			c.text = fmt.Sprint(c.value)
		}
		row, header = append(row, c.text), append(header, c.header)
	}
	out := bufio.NewWriter(t.stdout)
	switch t.format {
	case "json":
		text, err := json.Marshal(message)
		if err != nil {
			return err
		}
		fmt.Fprintf(out, "%s\n", text)
	case "fields":
		for _, c := range columns {
			fmt.Fprintf(out, "%q : %v\n", c.field, c.value)
		}
	case "table":
		display.Table{Header: header, Rows: [][]string{row}}.Write(out)
	default:
		fmt.Fprintln(out, strings.Join(row, ", "))
	}
	if err := out.Flush(); err != nil {
		return &failure{exitError, err}
	}
	return nil
}
