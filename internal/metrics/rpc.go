package metrics

import (
	"strings"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc/codes"

	"etcd.alt/api/wire"
	"etcd.alt/internal/rpc"
)

// calls exports the RPC engine's own counters, so that calls need not be counted a second time.
type calls struct {
	stats   func() rpc.Stats
	latency bool
	methods map[string]*wire.Method
}

// RPC adds the families with the engine's counters; see Calls.
func (r *Registry) RPC(stats func() rpc.Stats, latency bool) {
	r.registry.MustRegister(Calls(stats, latency))
}

// Calls returns the families of an RPC engine. stats returns its counters. latency adds the histogram of durations, which
// needs rpc.Options.Latency.
func Calls(stats func() rpc.Stats, latency bool) prometheus.Collector {
	c := &calls{stats: stats, latency: latency, methods: map[string]*wire.Method{}}
	for _, m := range wire.Methods() {
		c.methods[m.Path] = &m
	}
	return c
}

var (
	ofMethod        = []string{"grpc_type", "grpc_service", "grpc_method"}
	descStarted     = prometheus.NewDesc("grpc_server_started_total", "Calls begun.", ofMethod, nil)
	descHandled     = prometheus.NewDesc("grpc_server_handled_total", "Calls ended, by status code.", append(ofMethod[:3:3], "grpc_code"), nil)
	descReceived    = prometheus.NewDesc("grpc_server_msg_received_total", "Messages received.", ofMethod, nil)
	descSent        = prometheus.NewDesc("grpc_server_msg_sent_total", "Messages sent.", ofMethod, nil)
	descHandling    = prometheus.NewDesc("grpc_server_handling_seconds", "How long calls took.", ofMethod, nil)
	descBytesIn     = prometheus.NewDesc("etcd_network_client_grpc_received_bytes_total", "Bytes of messages received from clients.", nil, nil)
	descClientCalls = prometheus.NewDesc("etcd_server_client_requests_total", "Calls begun, by type. The version of a client's API is not looked up.", []string{"type", "client_api_version"}, nil)
	descBytesOut    = prometheus.NewDesc("etcd_network_client_grpc_sent_bytes_total", "Bytes of messages sent to clients.", nil, nil)
)

// Describe implements prometheus.Collector.
func (c *calls) Describe(to chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{descStarted, descHandled, descReceived, descSent, descClientCalls, descBytesIn, descBytesOut} {
		to <- d
	}
	if c.latency {
		to <- descHandling
	}
}

// Collect implements prometheus.Collector.
func (c *calls) Collect(to chan<- prometheus.Metric) {
	var in, out, unary, streams uint64
	st := c.stats()
	for i := range st.Methods {
		m := &st.Methods[i]
		in += m.ReceivedBytes
		out += m.SentBytes
		w := c.methods[m.Path]
		if w == nil || m.Started == 0 && !standing(w.Service) {
			continue
		}
		if w.Type() == "unary" {
			unary += m.Started
		} else {
			streams += m.Started
		}
		c.method(to, w, m)
	}
	count(to, descClientCalls, unary, "unary", "unknown")
	count(to, descClientCalls, streams, "stream", "unknown")
	count(to, descBytesIn, in)
	count(to, descBytesOut, out)
}

// standing reports whether a service's metrics are exported before its first call.
func standing(service string) bool {
	return strings.HasPrefix(service, "etcdserverpb.") || service == "grpc.health.v1.Health"
}

func (c *calls) method(to chan<- prometheus.Metric, w *wire.Method, m *rpc.MethodStats) {
	labels := []string{w.Type(), w.Service, w.Name}
	count(to, descStarted, m.Started, labels...)
	count(to, descReceived, m.ReceivedMsgs, labels...)
	count(to, descSent, m.SentMsgs, labels...)
	for code, n := range m.Handled {
		count(to, descHandled, n, append(labels[:3:3], codes.Code(code).String())...)
	}
	if !c.latency {
		return
	}
	var total uint64
	buckets := map[float64]uint64{}
	for i, n := range m.Took.Counts {
		total += n
		if i < len(rpc.LatencyBounds) {
			buckets[rpc.LatencyBounds[i]] = total
		}
	}
	to <- prometheus.MustNewConstHistogram(descHandling, total, m.Took.Sum, buckets, labels...)
}

func count(to chan<- prometheus.Metric, d *prometheus.Desc, n uint64, labels ...string) {
	to <- prometheus.MustNewConstMetric(d, prometheus.CounterValue, float64(n), labels...)
}
