package metrics

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// disk has the metrics of disk operations. Writes, syncs and commits are observed once for a
// batch of requests.
type disk struct {
	fsync, write, commit prometheus.Histogram
	save                 prometheus.Histogram // of a received snapshot
	checkpoint, defrag   prometheus.Histogram
	defragmenting        prometheus.Gauge
	written              prometheus.Gauge
}

func newDisk() *disk {
	histogram := func(name, help string) prometheus.Histogram {
		return prometheus.NewHistogram(prometheus.HistogramOpts{Name: name, Help: help, Buckets: prometheus.ExponentialBuckets(0.001, 2, 14)})
	}
	return &disk{
		fsync:         histogram("etcd_disk_wal_fsync_duration_seconds", "How long it took to make the log durable."),
		write:         histogram("etcd_disk_wal_write_duration_seconds", "How long it took to write a batch to the log, without making it durable."),
		commit:        histogram("etcd_disk_backend_commit_duration_seconds", "How long the store took to take a batch in; it waits for the disk only while it is held up."),
		save:          prometheus.NewHistogram(prometheus.HistogramOpts{Name: "etcd_snap_db_save_total_duration_seconds", Help: "How long it took to receive a snapshot and make a durable store of it.", Buckets: prometheus.ExponentialBuckets(0.1, 2, 10)}),
		checkpoint:    prometheus.NewHistogram(prometheus.HistogramOpts{Name: "etcd_disk_backend_snapshot_duration_seconds", Help: "How long it took to make a verified copy of the store for another member.", Buckets: prometheus.ExponentialBuckets(0.01, 2, 17)}),
		defrag:        prometheus.NewHistogram(prometheus.HistogramOpts{Name: "etcd_disk_backend_defrag_duration_seconds", Help: "How long it took to compact the files of the store when a client asked for it.", Buckets: prometheus.ExponentialBuckets(0.1, 2, 13)}),
		defragmenting: prometheus.NewGauge(prometheus.GaugeOpts{Name: "etcd_disk_defrag_inflight", Help: "1 while the files of the store are compacted because a client asked for it."}),
		written:       prometheus.NewGauge(prometheus.GaugeOpts{Name: "etcd_disk_wal_write_bytes_total", Help: "Bytes of the batches written to the log."}),
	}
}

func (d *disk) all() []prometheus.Collector {
	return []prometheus.Collector{d.fsync, d.write, d.commit, d.save, d.checkpoint, d.defrag, d.defragmenting, d.written}
}

// AroundSync runs a sync of the log and records its duration.
func (r *Registry) AroundSync(sync func() error) error { return timed(r.disk.fsync, sync) }

// AroundWrite runs a write to the log and records its duration. If the write succeeds, it also counts the bytes.
func (r *Registry) AroundWrite(bytes int, write func() error) error {
	err := timed(r.disk.write, write)
	if err == nil {
		r.disk.written.Add(float64(bytes))
	}
	return err
}

// AroundCommit runs a commit of the store and records its duration.
func (r *Registry) AroundCommit(commit func() error) error { return timed(r.disk.commit, commit) }

// AroundSave runs the conversion of a received snapshot into a store, and records its duration if it succeeds.
func (r *Registry) AroundSave(save func() error) error {
	began := time.Now()
	err := save()
	if err == nil {
		r.disk.save.Observe(time.Since(began).Seconds())
	}
	return err
}

// AroundCheckpoint calls copy, which makes a copy of the store, and records its duration.
func (r *Registry) AroundCheckpoint(copy func() error) error {
	return timed(r.disk.checkpoint, copy)
}

// AroundDefrag runs a defragmentation and records its duration.
func (r *Registry) AroundDefrag(defragment func() error) error {
	r.disk.defragmenting.Inc()
	defer r.disk.defragmenting.Dec()
	return timed(r.disk.defrag, defragment)
}

func timed(h prometheus.Histogram, do func() error) error {
	began := time.Now()
	err := do()
	h.Observe(time.Since(began).Seconds())
	return err
}
