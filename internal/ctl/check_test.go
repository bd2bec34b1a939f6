package ctl

import (
	"bytes"
	"errors"
	"io"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"etcd.alt/api/errs"
	"etcd.alt/client"
	"etcd.alt/test/member"
)

func TestCheck_EndsWithoutAMember(t *testing.T) {
	c, err := client.New(t.Context(), client.Config{Endpoints: []string{member.FreeAddress(t)}})
	require.NoError(t, err)
	defer c.Close()
	load := workload{clients: 3, puts: 1000, keySize: 8, patience: 100 * time.Millisecond, bar: (&tool{stderr: io.Discard}).progress(0, "")}
	m, err := load.run(t.Context(), c, "check/")
	require.NoError(t, err)
	require.EqualValues(t, 3, m.errors)
	require.Zero(t, m.puts)
}

// After a change of the password, each further put would cost the member a hash.
func TestCheck_EndsAfterARefusedLogin(t *testing.T) {
	at := listen(t)
	fakeMember(t, func(string) (proto.Message, error) { return nil, errs.AuthFailed }, at)
	c, err := client.New(t.Context(), client.Config{Endpoints: []string{at.Addr().String()}})
	require.NoError(t, err)
	defer c.Close()
	load := workload{clients: 3, puts: 1000, keySize: 8, patience: time.Minute, bar: (&tool{stderr: io.Discard}).progress(0, "")}
	m, err := load.run(t.Context(), c, "check/")
	require.NoError(t, err)
	require.EqualValues(t, 3, m.errors)
	require.ErrorIs(t, m.first, errs.AuthFailed)
}

// A check that has printed its result also reports that its keys are left.
func TestReport_PrintsEachError(t *testing.T) {
	var bad bytes.Buffer
	run := &tool{stderr: &bad}
	require.Equal(t, exitError, run.report(errors.Join(said(), errors.New("delete the keys"))))
	require.Equal(t, "Error: delete the keys\n", bad.String())
	require.Equal(t, exitInput, run.report(errors.Join(badInput("first"), said())))
}
