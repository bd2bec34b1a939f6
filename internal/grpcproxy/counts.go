package grpcproxy

import (
	"net/http"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"etcd.alt/internal/metrics"
)

// counts has the counters of the proxy, with upstream's names.
type counts struct {
	registry     *prometheus.Registry
	hits, misses prometheus.Gauge
	watchers     prometheus.Gauge
	events       prometheus.Counter
}

func newCounts() *counts {
	return &counts{
		registry: prometheus.NewRegistry(),
		hits:     prometheus.NewGauge(prometheus.GaugeOpts{Name: "etcd_grpc_proxy_cache_hits_total", Help: "Serializable ranges that were answered from the cache."}),
		misses:   prometheus.NewGauge(prometheus.GaugeOpts{Name: "etcd_grpc_proxy_cache_misses_total", Help: "Serializable ranges that a member has answered."}),
		watchers: prometheus.NewGauge(prometheus.GaugeOpts{Name: "etcd_grpc_proxy_watchers_coalescing_total", Help: "Watchers of clients."}),
		events:   prometheus.NewCounter(prometheus.CounterOpts{Name: "etcd_grpc_proxy_events_coalescing_total", Help: "Events that a member did not have to send, as several watchers shared them."}),
	}
}

// register registers all metrics, including those that read the state of p.
func (c *counts) register(p *Proxy) {
	c.registry.MustRegister(c.hits, c.misses, c.watchers, c.events,
		prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "etcd_grpc_proxy_cache_keys_total", Help: "Answers in the cache."}, func() float64 { return float64(p.cache.size()) }),
		metrics.Calls(p.server.Stats, false),
		collectors.NewGoCollector(),
		collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
}

func (c *counts) handler() http.Handler {
	return promhttp.HandlerFor(c.registry, promhttp.HandlerOpts{})
}
