package server

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	dto "github.com/prometheus/client_model/go"
	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/status"

	"etcd.alt/api/etcdserverpb"
	"etcd.alt/test/member"
)

// scrape reads the families at a URL.
func scrape(t *testing.T, url string) map[string]*dto.MetricFamily {
	t.Helper()
	res, err := http.Get(url + "/metrics")
	require.NoError(t, err)
	defer res.Body.Close()
	require.Equal(t, 200, res.StatusCode)
	require.Contains(t, res.Header.Get("Content-Type"), "text/plain")
	parser := expfmt.NewTextParser(model.LegacyValidation)
	families, err := parser.TextToMetricFamilies(res.Body)
	require.NoError(t, err)
	return families
}

// value returns the value of the metric with these labels, which are pairs of name
// and value.
func value(t *testing.T, families map[string]*dto.MetricFamily, name string, labels ...string) float64 {
	t.Helper()
	require.Contains(t, families, name)
	for _, m := range families[name].Metric {
		found := 0
		for _, l := range m.Label {
			for i := 0; i < len(labels); i += 2 {
				if l.GetName() == labels[i] && l.GetValue() == labels[i+1] {
					found++
				}
			}
		}
		if 2*found == len(labels) {
			return m.GetCounter().GetValue() + m.GetGauge().GetValue() + float64(m.GetHistogram().GetSampleCount())
		}
	}
	t.Fatalf("%s%v is not there", name, labels)
	return 0
}

var row = regexp.MustCompile("(?m)^\\| `([a-z_]+)`(?: \\*)? \\| ([^|]*)\\|(?: ([^|]*)\\|)?")

// documented returns the families in docs/metrics.md with type and labels.
func documented(t *testing.T) map[string][2]string {
	t.Helper()
	b, err := os.ReadFile("../docs/metrics.md")
	require.NoError(t, err)
	served := map[string][2]string{}
	for _, m := range row.FindAllStringSubmatch(string(b), -1) {
		labels := regexp.MustCompile("[A-Za-z_]+").FindAllString(m[3], -1)
		slices.Sort(labels)
		served[m[1]] = [2]string{strings.TrimSpace(m[2]), strings.Join(labels, ",")}
	}
	require.Greater(t, len(served), 110)
	return served
}

// The served metrics are those of docs/metrics.md, with the same types and labels.
func TestMetrics_AreDocumented(t *testing.T) {
	t.Parallel()
	configs := clusterOf(t, 2)
	for _, c := range configs {
		c.ListenMetricsURLs = mustURLs("http://" + member.FreeAddress(t))
		c.Metrics = "extensive"
	}
	members := startAll(t, configs)
	m := members[leaderOf(t, members)]
	client, metrics := "http://"+m.ClientAddresses()[0].String(), "http://"+m.listeners.metrics[0].Addr().String()
	alarms(t, dial(t, m), &etcdserverpb.AlarmRequest{Action: etcdserverpb.AlarmRequest_ACTIVATE, MemberID: 7, Alarm: etcdserverpb.AlarmType_NOSPACE})
	for _, path := range []string{"/health", "/livez", "/readyz"} {
		res, err := http.Get(client + path)
		require.NoError(t, err)
		res.Body.Close()
	}
	_, err := call[etcdserverpb.RangeResponse](t, dial(t, m), "KV/Range", &etcdserverpb.RangeRequest{Key: []byte("k")})
	require.NoError(t, err)
	_, err = call[etcdserverpb.MemberPromoteResponse](t, dial(t, m), "Cluster/MemberPromote", &etcdserverpb.MemberPromoteRequest{ID: 7})
	require.ErrorContains(t, err, "member not found")
	spoil(t, dial(t, m), "Lease/LeaseKeepAlive")
	require.Eventually(t, func() bool { return m.state.View().Members.Version != "" }, time.Minute, 50*time.Millisecond)
	served := documented(t)
	for _, url := range []string{client, metrics} {
		families := scrape(t, url)
		requireUpstreamMetrics(t, families)
		for name, want := range served {
			f := families[name]
			require.NotNil(t, f, "%s is documented and not served", name)
			require.Equal(t, want[0], strings.ToLower(f.Type.String()), name)
			for _, metric := range f.Metric {
				var labels []string
				for _, l := range metric.Label {
					labels = append(labels, l.GetName())
				}
				slices.Sort(labels)
				require.Equal(t, want[1], strings.Join(labels, ","), name)
			}
			require.NotEmpty(t, f.GetHelp())
		}
		for name := range families {
			for _, prefix := range []string{"etcd_", "grpc_", "os_"} {
				if strings.HasPrefix(name, prefix) {
					require.Contains(t, served, name, "%s is served and not documented", name)
				}
			}
		}
		for _, prefix := range []string{"go_goroutines", "process_resident_memory_bytes", "promhttp_metric_handler_requests_total"} {
			require.Contains(t, families, prefix)
		}
	}
	res, err := http.Post(client+"/metrics", "text/plain", nil)
	require.NoError(t, err)
	io.Copy(io.Discard, res.Body)
	res.Body.Close()
	require.Equal(t, http.StatusMethodNotAllowed, res.StatusCode)
}

// The metrics count the calls of the test.
func TestMetrics_CountCalls(t *testing.T) {
	m := start(t, testConfig(t))
	defer m.Close()
	url := "http://" + m.ClientAddresses()[0].String()
	conn := dial(t, m)
	before := scrape(t, url)
	putLabels := []string{"grpc_service", "etcdserverpb.KV", "grpc_method", "Put", "grpc_type", "unary"}
	require.Zero(t, value(t, before, "grpc_server_started_total", putLabels...))
	require.Zero(t, value(t, before, "grpc_server_handled_total", append(putLabels, "grpc_code", "DataLoss")...))
	require.NotContains(t, before, "grpc_server_handling_seconds")
	require.Equal(t, -1.0, value(t, before, "etcd_debugging_mvcc_compact_revision"))
	for range 10 {
		_, err := call[etcdserverpb.PutResponse](t, conn, "KV/Put", &etcdserverpb.PutRequest{Key: []byte("k"), Value: make([]byte, 1000)})
		require.NoError(t, err)
	}
	_, err := call[etcdserverpb.PutResponse](t, conn, "KV/Put", &etcdserverpb.PutRequest{})
	require.Equal(t, codes.InvalidArgument, status.Code(err))
	_, err = call[etcdserverpb.PutResponse](t, conn, "KV/Put", &etcdserverpb.PutRequest{Key: []byte("k"), Lease: 77})
	require.Equal(t, codes.NotFound, status.Code(err))
	_, err = call[etcdserverpb.CompactionResponse](t, conn, "KV/Compact", &etcdserverpb.CompactionRequest{Revision: 5})
	require.NoError(t, err)
	after := scrape(t, url)
	require.Equal(t, 12.0, value(t, after, "grpc_server_started_total", putLabels...))
	require.Equal(t, 10.0, value(t, after, "grpc_server_handled_total", append(putLabels, "grpc_code", "OK")...))
	require.Equal(t, 1.0, value(t, after, "grpc_server_handled_total", append(putLabels, "grpc_code", "InvalidArgument")...))
	require.Equal(t, 1.0, value(t, after, "grpc_server_handled_total", append(putLabels, "grpc_code", "NotFound")...))
	require.Equal(t, 12.0, value(t, after, "grpc_server_msg_received_total", putLabels...))
	require.Equal(t, 10.0, value(t, after, "grpc_server_msg_sent_total", putLabels...))
	require.Greater(t, value(t, after, "etcd_network_client_grpc_received_bytes_total"), 10000.0)
	require.Greater(t, value(t, after, "etcd_network_client_grpc_sent_bytes_total"), 100.0)
	require.Equal(t, 11.0, value(t, after, "etcd_debugging_mvcc_current_revision"))
	require.Equal(t, 5.0, value(t, after, "etcd_debugging_mvcc_compact_revision"))
	require.Equal(t, 1.0, value(t, after, "etcd_debugging_mvcc_keys_total"))
	require.Equal(t, 1.0, value(t, after, "etcd_server_has_leader"))
	require.Equal(t, 1.0, value(t, after, "etcd_server_is_leader"))
	require.Zero(t, value(t, after, "etcd_server_is_learner"))
	require.Zero(t, value(t, after, "etcd_server_proposals_pending"))
	require.Zero(t, value(t, after, "etcd_server_proposals_failed_total"))
	require.Equal(t, 12.0, value(t, after, "etcd_server_proposals_applied_total")-value(t, before, "etcd_server_proposals_applied_total"))
	require.GreaterOrEqual(t, value(t, after, "etcd_disk_wal_fsync_duration_seconds")-value(t, before, "etcd_disk_wal_fsync_duration_seconds"), 12.0)
	require.Equal(t, 1.0, value(t, after, "etcd_cluster_version", "cluster_version", "3.7"))
	require.Equal(t, 1.0, value(t, after, "etcd_server_version", "server_version", "3.7.1"))
	require.Positive(t, value(t, after, "etcd_mvcc_db_total_size_in_bytes"))
	require.Positive(t, value(t, after, "os_fd_used"))
}

// A member counts its connections with another one, the messages in both
// directions, and the snapshot for a member that was stopped for too long.
func TestMetrics_OfPeers(t *testing.T) {
	t.Parallel() // the test mostly waits
	configs := steadyClusterOf(t, 3)
	members := startAll(t, configs)
	leader := leaderOf(t, members)
	at, away := members[leader], (leader+1)%3
	id := func(m *Member) string { return fmt.Sprintf("%x", m.state.Data.Identity.MemberID) }
	url := func(m *Member) string { return "http://" + m.ClientAddresses()[0].String() }
	local, remote := id(at), id(members[away])
	of := func(m *Member, name string, labels ...string) float64 {
		return value(t, scrape(t, url(m)), name, labels...)
	}

	require.Eventually(t, func() bool {
		return of(at, "etcd_network_active_peers", "Local", local, "Remote", remote) == 1
	}, time.Minute, 50*time.Millisecond)
	require.Len(t, scrape(t, url(at))["etcd_network_known_peers"].Metric, 3)
	require.Len(t, scrape(t, url(at))["etcd_network_active_peers"].Metric, 2)
	require.Positive(t, of(at, "etcd_network_peer_sent_bytes_total", "To", remote))
	require.Positive(t, of(at, "etcd_network_peer_received_bytes_total", "From", remote))
	require.Zero(t, of(at, "etcd_network_snapshot_send_success", "To", remote))
	conn := dial(t, at)
	_, err := call[etcdserverpb.MemberPromoteResponse](t, conn, "Cluster/MemberPromote", &etcdserverpb.MemberPromoteRequest{ID: members[away].state.Data.Identity.MemberID})
	require.ErrorContains(t, err, "can only promote a learner")
	require.Equal(t, 1.0, of(at, "etcd_server_learner_promote_failures"))
	require.Zero(t, of(at, "etcd_server_learner_promote_successes"))

	require.NoError(t, members[away].Close())
	require.Eventually(t, func() bool {
		return of(at, "etcd_network_active_peers", "Local", local, "Remote", remote) == 0 &&
			of(at, "etcd_network_disconnected_peers_total", "Local", local, "Remote", remote) > 0
	}, time.Minute, 50*time.Millisecond)
	value := make([]byte, 1<<20)
	for i := range 90 { // more than the log keeps
		require.Eventually(t, func() bool { // a request may time out on a busy machine
			_, err := call[etcdserverpb.PutResponse](t, conn, "KV/Put", &etcdserverpb.PutRequest{Key: fmt.Appendf(nil, "k%02d", i), Value: value})
			return err == nil
		}, time.Minute, time.Millisecond)
	}
	m := start(t, configs[away])
	defer m.Close()
	require.Eventually(t, func() bool { // on a busy machine the leader may send it again
		sent := of(at, "etcd_network_snapshot_send_success", "To", remote)
		return sent > 0 && of(at, "etcd_network_snapshot_send_total_duration_seconds", "To", remote) == sent &&
			of(at, "etcd_network_snapshot_send_inflights_total", "To", remote) == 0
	}, time.Minute, 50*time.Millisecond)
	require.Eventually(t, func() bool { // it may serve while it installs
		received := of(m, "etcd_network_snapshot_receive_success", "From", local)
		return received > 0 && of(m, "etcd_network_snapshot_receive_total_duration_seconds", "From", local) == received &&
			of(m, "etcd_snap_db_save_total_duration_seconds") > 0 &&
			of(m, "etcd_server_snapshot_apply_in_progress_total") == 0 && of(m, "etcd_mvcc_db_total_size_in_use_in_bytes") > 90<<20
	}, time.Minute, 50*time.Millisecond)
	require.Greater(t, of(m, "etcd_network_peer_received_bytes_total", "From", local), of(at, "etcd_network_peer_received_bytes_total", "From", remote))

	// Without a majority, the barrier of a read is not answered.
	for _, other := range append(slices.Delete(slices.Clone(members), leader, leader+1), m) {
		other.Close()
	}
	_, err = call[etcdserverpb.RangeResponse](t, conn, "KV/Range", &etcdserverpb.RangeRequest{Key: []byte("k")})
	require.Error(t, err)
	require.Eventually(t, func() bool { // the read is answered a moment before it is counted
		return of(at, "etcd_server_read_indexes_failed_total") > 0
	}, time.Minute, 50*time.Millisecond)
}

func TestMetrics_Extensive(t *testing.T) {
	c := testConfig(t)
	c.Metrics = "extensive"
	m := start(t, c)
	defer m.Close()
	conn := dial(t, m)
	for range 3 {
		_, err := call[etcdserverpb.PutResponse](t, conn, "KV/Put", &etcdserverpb.PutRequest{Key: []byte("k")})
		require.NoError(t, err)
	}
	families := scrape(t, "http://"+m.ClientAddresses()[0].String())
	h := families["grpc_server_handling_seconds"]
	for _, metric := range h.Metric {
		var method string
		for _, l := range metric.Label {
			if l.GetName() == "grpc_method" {
				method = l.GetValue()
			}
		}
		if method == "Put" {
			require.Equal(t, uint64(3), metric.Histogram.GetSampleCount())
			require.Positive(t, metric.Histogram.GetSampleSum())
			require.Equal(t, 0.005, metric.Histogram.Bucket[0].GetUpperBound())
			return
		}
	}
	t.Fatal("there is no histogram of Put")
}

// The storage engine reports its size under a lock that it holds while it syncs its manifest.
func TestMetricsAndStatus_AnswerWhileTheDiskHangs(t *testing.T) {
	t.Parallel()
	var hang atomic.Bool
	hanging, resume := make(chan struct{}), make(chan struct{})
	m := startWith(t, testConfig(t), onDisk(errorfs.Wrap(vfs.Default, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind == errorfs.OpFileSync && strings.Contains(op.Path, "MANIFEST") && hang.CompareAndSwap(true, false) {
			close(hanging)
			<-resume
		}
		return nil
	}))))
	defer m.Close()
	open := sync.OnceFunc(func() { close(resume) })
	defer open()
	const files = "etcd_mvcc_db_files_size_in_bytes"
	url, conn := "http://"+m.ClientAddresses()[0].String(), dial(t, m)
	before := value(t, scrape(t, url), files)

	require.NoError(t, put(t, conn, "k", 100<<10))
	leasesAt(t, m).grant(1, 60) // after this answer, the put is counted
	hang.Store(true)
	require.NoError(t, m.state.Data.Store().StartFlush())
	<-hanging
	rescue := time.AfterFunc(time.Minute, open)
	families := scrape(t, url)
	require.Equal(t, 1.0, value(t, families, "etcd_mvcc_put_total"))
	during := value(t, families, files)
	require.Greater(t, during, before+100<<10, "the segments are flushed before the manifest")
	status, err := call[etcdserverpb.StatusResponse](t, conn, "Maintenance/Status", &etcdserverpb.StatusRequest{})
	require.NoError(t, err)
	require.EqualValues(t, during, status.DbSize)
	require.True(t, rescue.Stop(), "a call has waited for the disk")

	open()
	for deadline := time.Now().Add(time.Minute); value(t, scrape(t, url), files) == during; time.Sleep(10 * time.Millisecond) {
		require.True(t, time.Now().Before(deadline), "the new table is not counted")
	}
}

// raw is a codec of messages that are bytes.
type raw struct{}

func (raw) Name() string { return "proto" }
func (raw) Marshal(v any) (mem.BufferSlice, error) {
	return mem.BufferSlice{mem.SliceBuffer(v.([]byte))}, nil
}
func (raw) Unmarshal(data mem.BufferSlice, v any) error { return nil }

// spoil opens a stream and sends an invalid message.
func spoil(t *testing.T, conn *grpc.ClientConn, method string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	stream, err := conn.NewStream(ctx, &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}, "/etcdserverpb."+method, grpc.ForceCodecV2(raw{}))
	require.NoError(t, err)
	require.NoError(t, stream.SendMsg([]byte{0xff}))
	require.Equal(t, codes.Internal, status.Code(stream.RecvMsg(nil)))
}

// Streams that fail are counted. Streams that their clients end are not.
func TestStreamsThatFailAreCounted(t *testing.T) {
	t.Parallel()
	m := start(t, testConfig(t))
	defer m.Close()
	const family = "etcd_network_server_stream_failures_total"
	url := "http://" + m.ClientAddresses()[0].String()
	l := leasesAt(t, m)
	l.grant(1, 60)
	for range 3 {
		ctx, cancel := context.WithCancel(t.Context())
		r := l.renewing(ctx)
		r.renew(1)
		watch, err := l.conn.NewStream(ctx, &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}, "/etcdserverpb.Watch/Watch")
		require.NoError(t, err)
		require.NoError(t, watch.SendMsg(&etcdserverpb.WatchRequest{RequestUnion: &etcdserverpb.WatchRequest_CreateRequest{CreateRequest: &etcdserverpb.WatchCreateRequest{Key: []byte("k")}}}))
		require.NoError(t, watch.RecvMsg(&etcdserverpb.WatchResponse{}))
		cancel()
		short, end := context.WithTimeout(t.Context(), 2*time.Second)
		r = l.renewing(short)
		require.Equal(t, codes.DeadlineExceeded, status.Code(r.RecvMsg(&etcdserverpb.LeaseKeepAliveResponse{})))
		end()
	}
	require.Eventually(t, func() bool {
		f := scrape(t, url)
		return value(t, f, "etcd_debugging_mvcc_watch_stream_total") == 0 &&
			value(t, f, "grpc_server_handled_total", "grpc_method", "LeaseKeepAlive", "grpc_service", "etcdserverpb.Lease", "grpc_code", "Canceled") >= 3
	}, time.Minute, 10*time.Millisecond)
	require.NotContains(t, scrape(t, url), family)
	spoil(t, l.conn, "Lease/LeaseKeepAlive")
	for range 2 {
		spoil(t, l.conn, "Watch/Watch")
	}
	after := scrape(t, url)
	require.Equal(t, 1.0, value(t, after, family, "Type", "receive", "API", "lease-keepalive"))
	require.Equal(t, 2.0, value(t, after, family, "Type", "receive", "API", "watch"))
	require.Len(t, after[family].Metric, 2)
}
