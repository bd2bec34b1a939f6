// Package histogram counts durations in fixed buckets, for hot paths. An observation does not
// lock or allocate: it adds to a bucket and to a sum. Callers on many goroutines distribute
// their observations over lanes, so that they do not compete for a cache line.
package histogram
