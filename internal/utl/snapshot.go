package utl

import (
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/spf13/cobra"

	"etcd.alt/internal/backup"
	"etcd.alt/internal/display"
)

func (t *tool) snapshotCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "snapshot <subcommand>",
		Short: "Look into a snapshot file, or make a data directory of it",
	}
	cmd.AddCommand(&cobra.Command{
		Use:   "status <filename>",
		Short: "Print hash, revision, number of keys, size and version of a snapshot",
		RunE: func(cmd *cobra.Command, args []string) error {
			path, err := file(cmd, args)
			if err != nil {
				return err
			}
			return t.printStatus(path)
		},
	}, t.restoreCommand())
	return cmd
}

// open opens a snapshot for a command.
func open(path string) (*backup.File, error) {
	f, err := backup.Open(vfs.Default, path)
	if err != nil {
		return nil, &failure{exitError, err}
	}
	return f, nil
}

func (t *tool) printStatus(path string) error {
	f, err := open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	s, err := f.Status()
	if err != nil {
		return &failure{exitError, err}
	}
	err = t.show([]column{
		{"Hash", "Hash", s.Hash, fmt.Sprintf("%x", s.Hash)},
		{"Revision", "Revision", s.Revision, ""},
		{"Keys", "Total Keys", s.Keys, ""},
		{"Size", "Total Size", s.Bytes, display.Size(s.Bytes)},
		{"Version", "Version", s.Version, ""},
	}, struct {
		Hash      uint32 `json:"hash"`
		Revision  int64  `json:"revision"`
		TotalKey  int    `json:"totalKey"`
		TotalSize int64  `json:"totalSize"`
		Version   string `json:"version"`
	}{s.Hash, s.Revision, s.Keys, s.Bytes, s.Version})
	if err != nil {
		return err
	}
	return verify(f)
}

// verify fails if a snapshot does not match the SHA-256 at its end. Commands call it after printing their output,
// because the output helps to assess a damaged file. A copy from a data directory has no SHA-256, and passes.
func verify(f *backup.File) error {
	if err := f.Verify(); err != nil && !errors.Is(err, backup.ErrNoHash) {
		return &failure{exitError, err}
	}
	return nil
}

func (t *tool) hashCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "hashkv <filename>",
		Short: "Print the hash of the keys in a snapshot",
	}
	revision := cmd.Flags().Int64("rev", 0, "highest revision to hash (0: all)")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		path, err := file(cmd, args)
		if err != nil {
			return err
		}
		f, err := open(path)
		if err != nil {
			return err
		}
		defer f.Close()
		h, err := f.HashKV(*revision)
		if err != nil {
			return &failure{exitError, err}
		}
		err = t.show([]column{
			{"Hash", "Hash", h.Hash, ""},
			{"Hash revision", "Hash Revision", h.Revision, ""},
			{"Compact revision", "Compact Revision", h.Compacted, ""},
		}, struct {
			Hash            uint32 `json:"hash"`
			HashRevision    int64  `json:"hashRevision"`
			CompactRevision int64  `json:"compactRevision"`
		}{h.Hash, h.Revision, h.Compacted})
		if err != nil {
			return err
		}
		return verify(f)
	}
	return cmd
}
