package metrics

import "github.com/prometheus/client_golang/prometheus"

// Archive adds the families of the archive. The function last returns the index of the newest archived entry, and
// pending returns the number of applied entries that are not archived yet. failed returns the number of bases that have
// failed in a row. All return 0 without an archive.
func (r *Registry) Archive(last, pending, failed func() uint64) {
	r.registry.MustRegister(
		prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Name: "etcd_archive_last_index",
			Help: "Index of the newest entry in the archive; 0 without --archive-dir.",
		}, func() float64 { return float64(last()) }),
		prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Name: "etcd_archive_pending_entries",
			Help: "Applied entries that are not in the archive yet; 0 without --archive-dir.",
		}, func() float64 { return float64(pending()) }),
		prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Name: "etcd_archive_failed_bases",
			Help: "Snapshots for the archive that have failed since the last one was added; 0 without --archive-dir.",
		}, func() float64 { return float64(failed()) }),
	)
}
