package token

import (
	"os"
	"path/filepath"
	"strings"
)

// hiddenPath replaces a path that may be a secret.
const hiddenPath = "(hidden: expected the path of a file, not its content)"

// ShownPath returns the path of a secret or a private key for logs and errors. If the path may be the secret itself,
// ShownPath returns a placeholder.
func ShownPath(path string) string {
	const longestExtension = len(".json")
	if n := len(filepath.Ext(path)); len(path) < leastSecret || 0 < n && n <= longestExtension || strings.HasPrefix(path, ".") {
		return path
	}
	// Base64 contains slashes, so only an existing first element proves a path.
	first := path
	for dir := filepath.Dir(first); dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		first = dir
	}
	if _, err := os.Lstat(first); err != nil {
		return hiddenPath
	}
	return path
}

// Shown returns a value of --auth-token for logs and errors. It applies ShownPath to each option that names a secret or a
// private key. The value need not be valid.
func Shown(spec string) string {
	options := strings.Split(spec, ",")
	for i, option := range options {
		if name, path, _ := strings.Cut(option, "="); namesSecret(name) && path != "" {
			options[i] = name + "=" + ShownPath(path)
		}
	}
	return strings.Join(options, ",")
}

// namesSecret reports whether an option has the path of a secret or a private key.
func namesSecret(option string) bool { return option == "priv-key" || option == "other-secret" }
