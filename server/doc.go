// Package server builds a member from its configuration. The packages are built from the bottom up,
// and closed in reverse order. This package makes no decision that another package can make.
//
// settings.go has the table of all settings. A row has the flag, the key of the
// configuration file, the help text and the check. The defaults are in Default.
// docs/configuration.md is made from the table. values.go has the kinds of values,
// foreign.go upstream's settings without effect here, and validate.go the checks
// that need several settings.
package server
