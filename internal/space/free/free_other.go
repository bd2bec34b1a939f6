//go:build !linux

package free

func measure(string) (free int64, ok bool) { return 0, false }
