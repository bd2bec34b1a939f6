package metrics

import (
	"github.com/prometheus/client_golang/prometheus"

	"etcd.alt/internal/watch"
)

// watches exports the counters of a hub.
type watches struct{ stats func() watch.Stats }

// Watch registers the metric families of a watch hub.
func (r *Registry) Watch(stats func() watch.Stats) { r.registry.MustRegister(&watches{stats}) }

var (
	descWatchStreams = gauge("etcd_debugging_mvcc_watch_stream_total", "Open streams of watchers.")
	descWatchers     = gauge("etcd_debugging_mvcc_watcher_total", "Watchers.")
	descLagging      = gauge("etcd_debugging_mvcc_slow_watcher_total", "Watchers that lag, and read their events from the store.")
	descEvents       = prometheus.NewDesc("etcd_debugging_mvcc_events_total", "Events delivered to streams, once for each watcher.", nil, nil)
	descPending      = gauge("etcd_debugging_mvcc_pending_events_total", "Applied changes that were not delivered to live watchers yet.")
)

// Describe implements prometheus.Collector.
func (w *watches) Describe(to chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{descWatchStreams, descWatchers, descLagging, descEvents, descPending} {
		to <- d
	}
}

// Collect implements prometheus.Collector.
func (w *watches) Collect(to chan<- prometheus.Metric) {
	s := w.stats()
	set(to, descWatchStreams, float64(s.Streams))
	set(to, descWatchers, float64(s.Watchers))
	set(to, descLagging, float64(s.Slow))
	count(to, descEvents, s.Events)
	set(to, descPending, float64(s.Pending))
}
