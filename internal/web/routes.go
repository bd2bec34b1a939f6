package web

import (
	"fmt"

	"etcd.alt/api/wire"
	"etcd.alt/internal/methods"
)

// methodsByRoute returns the methods by their HTTP paths in the gateway.
func methodsByRoute() map[string]*wire.Method {
	byPath := map[string]*wire.Method{}
	for _, m := range wire.Methods() {
		byPath[m.Path] = &m
	}
	byRoute := map[string]*wire.Method{}
	for path, row := range methods.Table {
		for _, r := range row.HTTP {
			if byRoute[r] = byPath[path]; byRoute[r] == nil {
				panic(fmt.Sprintf("web: there is no RPC %s", path))
			}
		}
	}
	return byRoute
}
