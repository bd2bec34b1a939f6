package server

import (
	"reflect"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"
)

// onDisk returns the default environment with the data on fs.
func onDisk(fs vfs.FS) environment {
	env := defaultEnvironment()
	env.fs = fs
	return env
}

// The unexported fields of Config are results of Parse. A hook for tests belongs in environment.
func TestConfig_HasNoHooks(t *testing.T) {
	var unexported []string
	for field := range reflect.TypeFor[Config]().Fields() {
		if !field.IsExported() {
			unexported = append(unexported, field.Name)
		}
	}
	require.ElementsMatch(t, []string{"olderToken", "gates", "given"}, unexported)
}
