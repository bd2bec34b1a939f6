package server

import (
	"bytes"
	"encoding/binary"
	"net"
	"strconv"

	"go.uber.org/zap/zapcore"
)

// journalSocket is the socket of systemd's journal for entries in its native
// protocol.
const journalSocket = "/run/systemd/journal/socket"

// maxJournalMessage bounds the message of an entry, which must fit into a datagram.
const maxJournalMessage = 128 << 10

// journal is a log output that sends each line to systemd's journal.
type journal struct {
	zapcore.LevelEnabler
	encoder zapcore.Encoder
	conn    zapcore.WriteSyncer // each write is one datagram
}

func openJournal(socket string, encoder zapcore.Encoder, level zapcore.LevelEnabler) (zapcore.Core, error) {
	conn, err := net.Dial("unixgram", socket)
	if err != nil {
		return nil, err
	}
	return queuedCore(zapcore.AddSync(conn), func(out zapcore.WriteSyncer) zapcore.Core { return &journal{level, encoder, out} }), nil
}

// With implements zapcore.Core.
func (j *journal) With(fields []zapcore.Field) zapcore.Core {
	encoder := j.encoder.Clone()
	for _, f := range fields {
		f.AddTo(encoder)
	}
	return &journal{j.LevelEnabler, encoder, j.conn}
}

// Check implements zapcore.Core.
func (j *journal) Check(e zapcore.Entry, checked *zapcore.CheckedEntry) *zapcore.CheckedEntry {
	if j.Enabled(e.Level) {
		return checked.AddCore(e, j)
	}
	return checked
}

// Write implements zapcore.Core.
func (j *journal) Write(e zapcore.Entry, fields []zapcore.Field) error {
	line, err := j.encoder.EncodeEntry(e, fields)
	if err != nil {
		return err
	}
	defer line.Free()
	_, err = j.conn.Write(journalEntry(e.Level, line.Bytes()))
	if e.Level > zapcore.ErrorLevel {
		_ = j.Sync() // the process may end after this line
	}
	return err
}

// Sync implements zapcore.Core.
func (j *journal) Sync() error { return j.conn.Sync() }

// journalEntry returns an entry in the journal's native protocol. The message has its
// length before it, since it may have several lines.
func journalEntry(level zapcore.Level, message []byte) []byte {
	message = bytes.TrimRight(message, "\n")
	message = message[:min(len(message), maxJournalMessage)]
	priority := 6 // info
	switch {
	case level >= zapcore.DPanicLevel:
		priority = 2
	case level == zapcore.ErrorLevel:
		priority = 3
	case level == zapcore.WarnLevel:
		priority = 4
	case level == zapcore.DebugLevel:
		priority = 7
	}
	entry := []byte("SYSLOG_IDENTIFIER=etcd\nPRIORITY=" + strconv.Itoa(priority) + "\nMESSAGE\n")
	entry = binary.LittleEndian.AppendUint64(entry, uint64(len(message)))
	return append(append(entry, message...), '\n')
}
