package server

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

const configurationPage = "../docs/configuration.md"

// The tables of the page are made of the table of settings. To write them:
//
//	UPDATE_DOCS=1 go test ./server -run ConfigurationPage
func TestConfigurationPage_HasTheTableOfSettings(t *testing.T) {
	page, err := os.ReadFile(configurationPage)
	require.NoError(t, err)
	text := string(page)
	for name, table := range map[string]string{"settings": settingsTables(), "feature gates": gatesTable(), "compatibility": foreignTable()} {
		begin, end := "<!-- "+name+" -->\n", "<!-- end of "+name+" -->"
		before, rest, ok := strings.Cut(text, begin)
		require.True(t, ok, begin)
		_, after, ok := strings.Cut(rest, end)
		require.True(t, ok, end)
		text = before + begin + table + end + after
	}
	if os.Getenv("UPDATE_DOCS") != "" {
		require.NoError(t, os.WriteFile(configurationPage, []byte(text), 0o644))
		return
	}
	if text != string(page) {
		t.Error("the page is not current; run UPDATE_DOCS=1 go test ./server -run ConfigurationPage")
	}
}

func settingsTables() string {
	var b strings.Builder
	section := ""
	for _, s := range settings(Default()) {
		if s.foreign != nil {
			continue
		}
		if s.section != section {
			section = s.section
			fmt.Fprintf(&b, "\n### %s\n\n| Flag | Default | Meaning | Key in a file, if it is another |\n|---|---|---|---|\n", section)
		}
		flag, key := "–", ""
		if s.name != "" {
			flag = "`--" + s.name + "`"
		}
		switch {
		case s.key() == "":
			key = "–"
		case s.key() != s.name:
			key = "`" + s.key() + "`"
		}
		meaning := s.help
		if s.check.allowed != "" && !strings.Contains(s.help, " or ") {
			meaning += "; allowed: " + s.check.allowed
		}
		fmt.Fprintf(&b, "| %s | %s | %s | %s |\n", flag, code(s.value.String()), cell(meaning), key)
	}
	return b.String() + "\n"
}

func gatesTable() string {
	var b strings.Builder
	b.WriteString("\n| Gate | Default | Stage | Effect here |\n|---|---|---|---|\n")
	for _, f := range features {
		effect := "none"
		switch {
		case f.name == allAlpha || f.name == allBeta:
			effect = "switches all gates of the stage that are not given"
		case f.name == "CompactHashCheck":
			effect = "as upstream; all keys are compared once a day if there is no compaction"
		case f.name == "InitialCorruptCheck":
			effect = "[compares hashes at the start](storage.md#old-copies-of-data); a member with the hash of the majority starts"
		case Default().gate(f.name) != nil:
			effect = "as upstream"
		}
		fmt.Fprintf(&b, "| `%s` | %t | %s | %s |\n", f.name, f.standard, strings.ToLower(f.stage), effect)
	}
	return b.String() + "\n"
}

func foreignTable() string {
	var b strings.Builder
	b.WriteString("\n| Flag | Default | Other values |\n|---|---|---|\n")
	for _, s := range settings(Default()) {
		if s.foreign == nil || s.foreign.treatment == obsolete {
			continue
		}
		others := map[treatment]string{accepted: "accepted", ineffective: "accepted with a warning: ", missing: "refused: "}[s.foreign.treatment]
		fmt.Fprintf(&b, "| `--%s` | %s | %s |\n", s.name, code(s.value.String()), others+s.foreign.why)
	}
	return b.String() + "\n"
}

func code(s string) string {
	if s == "" {
		return "–"
	}
	return "`" + s + "`"
}

func cell(s string) string { return strings.NewReplacer("|", `\|`, "<", "&lt;", "*", `\*`).Replace(s) }
