package peer

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"etcd.alt/api/errs"
	"etcd.alt/api/etcdserverpb"
	"etcd.alt/test/member"
)

// lessor is a leader with the lease 4242, which has no keys.
func lessor() Management {
	return Management{
		ClusterID: recorded,
		RenewLease: func(_ context.Context, id int64) (int64, error) {
			if id != 4242 {
				return 0, errs.LeaseNotFound
			}
			return 3600, nil
		},
		LeaseTimeToLive: func(_ context.Context, id int64, keys bool) (*etcdserverpb.LeaseTimeToLiveResponse, error) {
			switch {
			case id == 1:
				return nil, errs.TimeoutWaitAppliedIndex
			case id != 4242:
				return nil, errs.NotPrimaryLessor
			case !keys:
				return nil, errors.New("keys are wanted")
			}
			return &etcdserverpb.LeaseTimeToLiveResponse{ID: id, TTL: 3599, GrantedTTL: 3600}, nil
		},
	}
}

// The recorded requests and answers of upstream's members, byte for byte.
func TestRecordedLeases(t *testing.T) {
	url, _ := manage(t, lessor())
	require.Equal(t, lasting(file(t, "leases.resp")), lasting(exchange(t, url, file(t, "leases.req"))))
}

func TestLeasesAtTheLeader(t *testing.T) {
	url, c := manage(t, lessor())
	ttl, err := c.RenewLease(t.Context(), url, 4242)
	require.NoError(t, err)
	require.EqualValues(t, 3600, ttl)
	_, err = c.RenewLease(t.Context(), url, 999)
	require.Equal(t, error(errs.LeaseNotFound), err)
	res, err := c.LeaseTimeToLive(t.Context(), url, 4242, true)
	require.NoError(t, err)
	require.EqualValues(t, 3599, res.TTL)
	require.EqualValues(t, 3600, res.GrantedTTL)
	_, err = c.LeaseTimeToLive(t.Context(), url, 1, false)
	require.Equal(t, error(errs.TimeoutWaitAppliedIndex), err)
	_, err = c.LeaseTimeToLive(t.Context(), url, 2, false)
	require.ErrorContains(t, err, "400: not a primary lessor")
	_, err = c.RenewLease(t.Context(), "http://127.0.0.1:1", 1)
	require.Error(t, err)
}

func TestLeaseRefusals(t *testing.T) {
	url, _ := manage(t, lessor())
	for _, path := range []string{"/leases", "/leases/internal", "/leases/batch"} {
		for _, c := range []struct {
			method, body string
			status       int
			answer       string
		}{
			{"GET", "", 405, "Method Not Allowed\n"},
			{"POST", "\xff", 400, "error unmarshalling request\n"},
			{"POST", strings.Repeat(" ", maxAsk+1), 413, "request body too large\n"},
		} {
			req, err := http.NewRequest(c.method, url+path, bytes.NewReader([]byte(c.body)))
			require.NoError(t, err)
			resp, err := http.DefaultTransport.RoundTrip(req)
			require.NoError(t, err)
			b, err := io.ReadAll(resp.Body)
			require.NoError(t, err)
			require.NoError(t, resp.Body.Close())
			require.Equal(t, c.status, resp.StatusCode)
			require.Equal(t, c.answer, string(b))
		}
	}
	http.DefaultTransport.(*http.Transport).CloseIdleConnections()
}

func TestRenewLeases_ReturnsATTLForEachLease(t *testing.T) {
	url, c := manage(t, Management{RenewLeases: func(_ context.Context, ids []int64) ([]int64, error) {
		if len(ids) == 1 {
			return nil, errs.NotPrimaryLessor
		}
		return ids, nil
	}})
	longest := slices.Repeat([]int64{-1}, MaxRenewals)
	for _, ids := range [][]int64{{7, 0, 7, 3}, longest} {
		ttls, err := c.RenewLeases(t.Context(), url, ids)
		require.NoError(t, err)
		require.Equal(t, ids, ttls)
	}
	_, err := c.RenewLeases(t.Context(), url, append(longest, 1))
	require.ErrorContains(t, err, "413: too many leases")
	_, err = c.RenewLeases(t.Context(), url, []int64{1})
	require.ErrorContains(t, err, "400: not a primary lessor")
}

func TestRenewLeases_AcceptsALeaderWithoutTheEndpoint(t *testing.T) {
	s := member.StartHTTPServer(t, http.NotFoundHandler())
	defer s.Close()
	ttls, err := NewClient(ClientConfig{}).RenewLeases(t.Context(), s.URL, []int64{1, 2})
	require.NoError(t, err)
	require.Equal(t, []int64{0, 0}, ttls)
}

// A proxy before the leader may answer so while it has no route. A client would give up its lease, and its locks with it.
func TestNotFound_OfAnotherServerIsNoAnswer(t *testing.T) {
	_, c := manage(t, lessor())
	proxy := member.StartHTTPServer(t, http.NotFoundHandler())
	defer proxy.Close()
	_, renewal := c.RenewLease(t.Context(), proxy.URL, 4242)
	_, timeToLive := c.LeaseTimeToLive(t.Context(), proxy.URL, 4242, true)
	_, promotion := c.Promote(t.Context(), proxy.URL, 1, "")
	for _, err := range []error{renewal, timeToLive, promotion} {
		require.ErrorContains(t, err, "404")
		require.NotErrorIs(t, err, errs.LeaseNotFound)
		require.NotErrorIs(t, err, errs.MemberNotFound)
	}
}

func TestRenewLeases_RejectsAWrongAnswer(t *testing.T) {
	for leases, want := range map[int]string{0: "other leases", 1: "other leases", 2: "other leases", maxAsk: errTooLong.Error()} {
		s := member.StartHTTPServer(t, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			answerOfLease(w, &leaseBatch{Checkpoints: slices.Repeat([]*etcdserverpb.LeaseCheckpoint{{ID: 2}}, leases)}, nil)
		}))
		t.Cleanup(s.Close)
		_, err := NewClient(ClientConfig{}).RenewLeases(t.Context(), s.URL, []int64{1})
		require.ErrorContains(t, err, want)
	}
}
