package datadir

import (
	"fmt"
	"hash/crc32"
	"strings"
)

// pointer returns the content of the file that names the store in force. The checksum
// keeps a damaged name from putting another store in force, or none.
func pointer(name string) string {
	return fmt.Sprintf("%s %08x\n", name, crc32.Checksum([]byte(name), castagnoli))
}

// point puts a store in force by durably writing its name to currentFile.
func (d *directory) point(name string) error { return d.write(d.file(currentFile), pointer(name)) }

// store returns the path of the store in force; "" in a directory that has no member yet.
func (d *directory) store() (string, error) {
	path := d.file(currentFile)
	b, there, err := d.read(path, 256)
	if err != nil || !there {
		return "", err
	}
	name, _, _ := strings.Cut(string(b), " ")
	if string(b) != pointer(name) || !isStore(name) {
		return "", fmt.Errorf("datadir: %s is damaged: it names the store %q", path, b)
	}
	return d.file(name), nil
}

// isStore reports whether name is that of a store's directory.
func isStore(name string) bool {
	return strings.HasPrefix(name, storePrefix) && !strings.ContainsAny(name, "/\\\n")
}
