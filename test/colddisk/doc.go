// Package colddisk provides a file system that counts how often reads of records would wait for a disk, without a clock.
package colddisk
