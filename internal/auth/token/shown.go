package token

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// hiddenPath replaces a path that may be a secret.
const hiddenPath = "(hidden: it may be a secret)"

// ShownPath returns the path of a secret or a private key for logs and errors. If the path may be the secret itself,
// ShownPath returns a placeholder.
func ShownPath(path string) string {
	const longestExtension = len(".json")
	extension := len(filepath.Ext(path))
	if len(path) < leastSecret || 0 < extension && extension <= longestExtension || strings.IndexAny(path, ".~") == 0 {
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

// Shown returns a value of --auth-token, or some of its options, for logs and errors. The value need not be valid. Shown applies
// ShownPath to the files of keys, and to unknown options.
func Shown(spec string) string {
	options := strings.Split(spec, ",")
	for i, option := range options {
		switch name, value, _ := strings.Cut(option, "="); {
		case namesKey(name) || !slices.Contains(optionNames, name) && resemblesOption(name, value):
			options[i] = name + "=" + ShownPath(value)
		case !slices.Contains(optionNames, name):
			options[i] = ShownPath(option)
		}
	}
	return strings.Join(options, ",")
}

// namesKey reports whether an option has the path of a key. With HS256, some users set pub-key to the secret, too.
func namesKey(option string) bool {
	return option == "priv-key" || option == "pub-key" || option == "other-secret"
}

// resemblesOption reports whether the parts before and after "=" are a name and a value, and not a secret in base64.
func resemblesOption(name, value string) bool {
	return len(name) < leastSecret && strings.Trim(name, "abcdefghijklmnopqrstuvwxyz-_") == "" && strings.Trim(value, "=") != ""
}
