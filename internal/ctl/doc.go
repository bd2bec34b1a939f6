// Package ctl is etcdctl: the commands that use a cluster through package client.
//
// Main reads the command line. Each command has a file with its flags, its calls and its output
// in every supported format (see shown). Errors are returned to Main with their exit status,
// and Main prints them. Commands that continue after a failure print it to stderr themselves.
package ctl
