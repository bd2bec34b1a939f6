package metrics

import "github.com/prometheus/client_golang/prometheus"

// unused returns upstream's families that have no counterpart here. They are exported as
// zero, so that dashboards and alerts still find them.
func unused() []prometheus.Collector {
	return []prometheus.Collector{
		gaugeAtZero("etcd_mvcc_db_open_read_transactions", "Read transactions; reads open none."),
		countersAtZero("etcd_debugging_store_reads_total", "Reads of the v2 store, which is not there.", "getRecursive"),
		countersAtZero("etcd_debugging_store_reads_failed_total", "Failed reads of the v2 store, which is not there.", "getRecursive"),
		countersAtZero("etcd_debugging_store_writes_total", "Writes of the v2 store, which is not there.", "create", "set"),
		countersAtZero("etcd_debugging_store_writes_failed_total", "Failed writes of the v2 store, which is not there.", "create", "set"),
		gaugeAtZero("etcd_debugging_store_watchers", "Watchers of the v2 store, which is not there."),
		counterAtZero("etcd_debugging_store_expires_total", "Keys of the v2 store that have expired; the store is not there."),
		counterAtZero("etcd_debugging_store_watch_requests_total", "Watches of the v2 store, which is not there."),
		histogramAtZero("etcd_snap_db_fsync_duration_seconds", "Syncs of a received snapshot; its save has the whole time.", 0.001, 14),
		histogramAtZero("etcd_snap_fsync_duration_seconds", "Syncs of snapshot files; there are none.", 0.001, 14),
		histogramAtZero("etcd_debugging_snap_save_marshalling_duration_seconds", "Encoding of snapshot files; there are none.", 0.001, 14),
		histogramAtZero("etcd_debugging_snap_save_total_duration_seconds", "Writing of snapshot files; there are none.", 0.001, 14),
		histogramAtZero("etcd_debugging_disk_backend_commit_rebalance_duration_seconds", "A phase of commits that this storage engine does not have.", 0.001, 14),
		histogramAtZero("etcd_debugging_disk_backend_commit_spill_duration_seconds", "A phase of commits that this storage engine does not have.", 0.001, 14),
		histogramAtZero("etcd_debugging_disk_backend_commit_write_duration_seconds", "A phase of commits that this storage engine does not have.", 0.001, 14),
		histogramAtZero("etcd_debugging_mvcc_index_compaction_pause_duration_milliseconds", "Pauses of the index for compactions; there are none.", 0.5, 14),
		histogramAtZero("etcd_debugging_server_watch_send_loop_watch_stream_duration_seconds", "Time of the loop that sends watch events; there is no such loop.", 0.001, 14),
		histogramAtZero("etcd_debugging_server_watch_send_loop_watch_stream_duration_per_event_seconds", "The same for each event.", 0.001, 14),
		histogramAtZero("etcd_debugging_server_watch_send_loop_control_stream_duration_seconds", "Time of the loop that answers requests of watchers; there is no such loop.", 0.001, 14),
		histogramAtZero("etcd_debugging_server_watch_send_loop_progress_duration_seconds", "Time of the loop that sends progress; there is no such loop.", 0.001, 14),
		gaugeAtZero("etcd_grpc_proxy_cache_hits_total", "Ranges that a gRPC proxy has answered from its cache; a member is none."),
		gaugeAtZero("etcd_grpc_proxy_cache_misses_total", "Ranges that a gRPC proxy has passed on; a member is none."),
		gaugeAtZero("etcd_grpc_proxy_cache_keys_total", "Keys in the cache of a gRPC proxy; a member is none."),
		gaugeAtZero("etcd_grpc_proxy_watchers_coalescing_total", "Watchers that a gRPC proxy has joined; a member is none."),
		counterAtZero("etcd_grpc_proxy_events_coalescing_total", "Events that a gRPC proxy has joined; a member is none."),
	}
}

func counterAtZero(name, help string) prometheus.Collector {
	return prometheus.NewCounter(prometheus.CounterOpts{Name: name, Help: help})
}

// countersAtZero returns a counter for each of these actions.
func countersAtZero(name, help string, actions ...string) prometheus.Collector {
	v := prometheus.NewCounterVec(prometheus.CounterOpts{Name: name, Help: help}, []string{"action"})
	for _, a := range actions {
		v.WithLabelValues(a)
	}
	return v
}

func gaugeAtZero(name, help string) prometheus.Collector {
	return prometheus.NewGauge(prometheus.GaugeOpts{Name: name, Help: help})
}

// histogramAtZero returns a histogram with upstream's buckets, each twice as large as the one
// before.
func histogramAtZero(name, help string, first float64, buckets int) prometheus.Collector {
	return prometheus.NewHistogram(prometheus.HistogramOpts{Name: name, Help: help, Buckets: prometheus.ExponentialBuckets(first, 2, buckets)})
}
