// Package bolt writes and reads files of the database bbolt, in which upstream's
// etcd keeps its backend and its snapshots.
//
// Write produces a file from its first byte to its last, so that a snapshot needs
// no file of its own on the member's disk. The bbolt library cannot do that: it
// changes pages of a file in place.
//
// Open reads a file that may be damaged. Every offset and every length is checked before it
// is used, and an error names the page. The bbolt library maps the file into memory, and
// crashes on a damaged page.
//
// A file consists of pages of equal size. Pages 0 and 1 each hold a version of the meta
// data; the newer valid one is used. The meta data points to the root, a B+ tree of buckets.
// Each bucket is a B+ tree of keys and values. Integers have the byte order of the machine that
// wrote the file; Open reads both orders.
package bolt
