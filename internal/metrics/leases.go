package metrics

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"etcd.alt/internal/lessor"
)

// leases exports the lease counters of a service.
type leases struct{ counts func() lessor.Counts }

// Leases adds the families with these counters.
func (r *Registry) Leases(counts func() lessor.Counts) {
	r.registry.MustRegister(&leases{counts})
}

var (
	descGranted = prometheus.NewDesc("etcd_debugging_lease_granted_total", "Leases that were granted.", nil, nil)
	descRevoked = prometheus.NewDesc("etcd_debugging_lease_revoked_total", "Leases that were revoked by clients or have expired.", nil, nil)
	descRenewed = prometheus.NewDesc("etcd_debugging_lease_renewed_total", "Renewals that this member has processed as the leader.", nil, nil)
	descExpired = prometheus.NewDesc("etcd_debugging_server_lease_expired_total", "Expired leases that this member has revoked as the leader.", nil, nil)
	descTTLs    = prometheus.NewDesc("etcd_debugging_lease_ttl_total", "Granted TTLs of leases, in seconds.", nil, nil)
)

// Describe implements prometheus.Collector.
func (l *leases) Describe(to chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{descGranted, descRevoked, descRenewed, descExpired, descTTLs} {
		to <- d
	}
}

// Collect implements prometheus.Collector.
func (l *leases) Collect(to chan<- prometheus.Metric) {
	c := l.counts()
	count(to, descGranted, c.Granted)
	count(to, descRevoked, c.Revoked)
	count(to, descRenewed, c.Renewed)
	count(to, descExpired, c.Expired)
	durations(to, descTTLs, c.TTLs, time.Second)
}
