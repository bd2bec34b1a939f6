package bubble

import (
	"runtime"
	"testing"
	"testing/synctest"
)

// Test is like synctest.Test. Under the race detector, the whole process has one processor meanwhile. If parallel tests call
// Test, that holds only until the first call returns.
func Test(t *testing.T, f func(*testing.T)) {
	t.Helper()
	if raceDetector {
		if before := runtime.GOMAXPROCS(1); before > 1 {
			defer runtime.GOMAXPROCS(before)
		}
	}
	synctest.Test(t, f)
}
