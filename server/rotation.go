package server

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"

	"go.uber.org/zap/zapcore"
	"gopkg.in/natefinch/lumberjack.v2"
)

// defaultRotation is the default of --log-rotation-config-json.
const defaultRotation = `{"maxsize": 100, "maxage": 0, "maxbackups": 0, "localtime": false, "compress": false}`

// Larger settings count as these, because they would overflow in the library. It would then delete all old files, or write no line.
const (
	mostRotation     = 1 << 30 // megabytes, or files
	mostRotationDays = 100_000
)

// rotation is the value of --log-rotation-config-json.
type rotation struct {
	MaxSize    uint `json:"maxsize"`    // MB; 0 means 100
	MaxAge     uint `json:"maxage"`     // days; 0 means no limit
	MaxBackups uint `json:"maxbackups"` // old files; 0 means no limit
	LocalTime  bool `json:"localtime"`
	Compress   bool `json:"compress"`
}

func isLogFile(output string) bool {
	switch output {
	case outputDefault, outputStderr, outputStdout, outputJournal:
		return false
	}
	return true
}

// checkLogging refuses log rotation unless its JSON settings are valid and there is exactly
// one log file.
func (v *validator) checkLogging() {
	if !v.LogRotation {
		return
	}
	files := 0
	for _, output := range v.LogOutputs {
		if isLogFile(output) {
			files++
		}
	}
	if files != 1 {
		v.refuse(fmt.Sprintf("needs exactly one file in %s", v.cite("log-outputs")), "enable-log-rotation", "log-outputs")
	}
	if err := json.Unmarshal([]byte(v.LogRotationJSON), &rotation{}); err != nil {
		v.refuse(fmt.Sprintf("expected a JSON object such as %s: %v", defaultRotation, err), "log-rotation-config-json")
	}
}

// openRotated opens a log file that is rotated. If the file does not exist, it is created readable by its owner
// only. The library runs one goroutine, which ends with the process.
func (c *Config) openRotated(path string) (zapcore.WriteSyncer, error) {
	var r rotation
	if err := json.Unmarshal([]byte(c.LogRotationJSON), &r); err != nil {
		return nil, fmt.Errorf("--log-rotation-config-json: %w", err)
	}
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return nil, err
	}
	// The library opens the file only at the first write. Opening it here reports errors at
	// start.
	f, err := os.OpenFile(path, os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		return nil, err
	}
	if err := f.Close(); err != nil {
		return nil, err
	}
	return zapcore.AddSync(&lumberjack.Logger{
		Filename: path, LocalTime: r.LocalTime, Compress: r.Compress,
		MaxSize: int(min(r.MaxSize, mostRotation)), MaxAge: int(min(r.MaxAge, mostRotationDays)), MaxBackups: int(min(r.MaxBackups, mostRotation)),
	}), nil
}
