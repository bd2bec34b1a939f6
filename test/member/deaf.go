package member

import (
	"math"
	"net"
	"sync"
	"testing"

	"golang.org/x/net/http2"
)

// Deaf serves l like a member that hangs: it opens HTTP/2 connections with large windows, and reads nothing. It closes l at
// the end of the test.
func Deaf(t testing.TB, l net.Listener) {
	var serving sync.WaitGroup
	serving.Go(func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			defer conn.Close()
			const window = math.MaxInt32 / 2
			frames := http2.NewFramer(conn, nil)
			_ = frames.WriteSettings(http2.Setting{ID: http2.SettingInitialWindowSize, Val: window}) // the client notices a failure
			_ = frames.WriteWindowUpdate(0, window)
		}
	})
	t.Cleanup(func() {
		_ = l.Close()
		serving.Wait()
	})
}
