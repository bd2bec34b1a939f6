package metrics

import "github.com/prometheus/client_golang/prometheus"

// health counts the answers of /health, /livez and /readyz, and late heartbeats.
type health struct {
	late              prometheus.Counter
	success, failures prometheus.Counter
	checks            *prometheus.CounterVec
	last              *prometheus.GaugeVec
}

func newHealth() *health {
	return &health{
		late:     prometheus.NewCounter(prometheus.CounterOpts{Name: "etcd_server_heartbeat_send_failures_total", Help: "Heartbeats that this leader sent late."}),
		success:  prometheus.NewCounter(prometheus.CounterOpts{Name: "etcd_server_health_success", Help: "Answers of /health that the member is healthy."}),
		failures: prometheus.NewCounter(prometheus.CounterOpts{Name: "etcd_server_health_failures", Help: "Answers of /health that the member is not healthy."}),
		checks:   prometheus.NewCounterVec(prometheus.CounterOpts{Name: "etcd_server_healthchecks_total", Help: "Checks of /livez and /readyz, by result."}, []string{"type", "name", "status"}),
		last:     prometheus.NewGaugeVec(prometheus.GaugeOpts{Name: "etcd_server_healthcheck", Help: "Result of the last check: 1 for success, 0 for failure."}, []string{"type", "name"}),
	}
}

func (h *health) all() []prometheus.Collector {
	return []prometheus.Collector{h.late, h.success, h.failures, h.checks, h.last}
}

// Describe implements prometheus.Collector.
func (h *health) Describe(to chan<- *prometheus.Desc) {
	for _, c := range h.all() {
		c.Describe(to)
	}
}

// Collect implements prometheus.Collector.
func (h *health) Collect(to chan<- prometheus.Metric) {
	for _, c := range h.all() {
		c.Collect(to)
	}
}

// LateHeartbeat counts a heartbeat that this leader has sent late.
func (r *Registry) LateHeartbeat() { r.health.late.Inc() }

// Health counts one answer of /health.
func (r *Registry) Health(well bool) {
	if well {
		r.health.success.Inc()
	} else {
		r.health.failures.Inc()
	}
}

// Check records the result of one named check of an endpoint, "livez" or "readyz".
func (r *Registry) Check(endpoint, name string, well bool) {
	status, value := "error", 0.0
	if well {
		status, value = "success", 1
	}
	r.health.checks.WithLabelValues(endpoint, name, status).Inc()
	r.health.last.WithLabelValues(endpoint, name).Set(value)
}
