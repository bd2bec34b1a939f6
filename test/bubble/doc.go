// Package bubble runs tests with the clock of testing/synctest, and avoids a crash of the race detector.
//
// In Go 1.26, all timers of a bubble share one context of the race detector. A timer that is already due runs on the thread that
// starts it. If two threads do that at once, the process can crash. Each connection of bufconn starts such timers.
package bubble
