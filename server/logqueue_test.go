package server

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
	"go.uber.org/zap/zaptest"
)

// gatedOutput blocks writes until open is closed.
type gatedOutput struct {
	zaptest.Buffer
	open chan struct{}
}

func (g *gatedOutput) Write(p []byte) (int, error) {
	<-g.open
	return g.Buffer.Write(p)
}

func TestLogQueue_KeepsTheOrderAndCountsDroppedLines(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		out := &gatedOutput{open: make(chan struct{})}
		logger := zap.New(queuedCore(out, func(w zapcore.WriteSyncer) zapcore.Core {
			return zapcore.NewCore(zapcore.NewConsoleEncoder(zapcore.EncoderConfig{MessageKey: "msg"}), w, zap.InfoLevel)
		}))
		const kept = 1 + logQueueBytes/1024 // the first line has left the queue
		var want []string
		began := time.Now()
		for i := range kept + 7 {
			want = append(want, fmt.Sprintf("%1023d", i))
			logger.Info(want[i])
		}
		require.Equal(t, logWriteTimeout, time.Since(began), "only the first line waits")
		require.ErrorIs(t, logger.Sync(), errLogStalled)
		logger.Info("lost")

		close(out.open)
		synctest.Wait()
		const report = "dropped log lines: the output was blocked\t{\"dropped\": %d}"
		want = append(want[:kept], fmt.Sprintf(report, 7), fmt.Sprintf(report, 1))
		require.Equal(t, want, out.Lines())

		out.open = make(chan struct{})
		time.AfterFunc(logWriteTimeout/2, func() { close(out.open) })
		logger.Info("last")
		require.True(t, strings.HasSuffix(out.String(), "last\n"), "lines wait for the output again")
	})
}

func TestLogQueue_ReturnsErrorsOfTheOutput(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		out, full := &zaptest.FailWriter{}, errors.New("the disk is full")
		out.SetError(full)
		q := &logQueue{out: out}
		_, err := q.Write([]byte("line"))
		require.Error(t, err)
		require.ErrorIs(t, q.Sync(), full)
	})
}
