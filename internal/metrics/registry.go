package metrics

import (
	"net/http"
	"runtime"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"
)

// Registry has the metrics of one member.
type Registry struct {
	registry *prometheus.Registry
	disk     *disk
	applied  *applied
	health   *health
}

// New returns a registry with the metrics of the process and those that the Registry counts itself. version is the
// server's version.
func New(version string) *Registry {
	r := &Registry{registry: prometheus.NewRegistry(), health: newHealth(), disk: newDisk(), applied: newApplied()}
	r.registry.MustRegister(
		collectors.NewGoCollector(),
		collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}),
		descriptors{},
		one("etcd_server_version", "Version of this server, as a label; always 1.", "server_version", version),
		one("etcd_server_go_version", "Version of Go the server was built with, as a label; always 1.", "server_go_version", runtime.Version()),
		r.applied,
		r.health,
	)
	r.registry.MustRegister(r.disk.all()...)
	r.registry.MustRegister(unused()...)
	return r
}

// one returns a gauge of value 1 with its information in a label.
func one(name, help, label, value string) prometheus.Collector {
	g := prometheus.NewGauge(prometheus.GaugeOpts{Name: name, Help: help, ConstLabels: prometheus.Labels{label: value}})
	g.Set(1)
	return g
}

// Feature is a feature gate and its state.
type Feature struct {
	Name    string
	Stage   string // "ALPHA", "BETA" or ""
	Enabled bool
}

// Features adds the family of the feature gates.
func (r *Registry) Features(features []Feature) {
	all := prometheus.NewGaugeVec(prometheus.GaugeOpts{Name: "etcd_server_feature_enabled", Help: "1 for each feature gate that is on, 0 for each that is off."}, []string{"name", "stage"})
	for _, f := range features {
		all.WithLabelValues(f.Name, f.Stage).Set(truth(f.Enabled))
	}
	r.registry.MustRegister(all)
}

// Handler serves the families.
func (r *Registry) Handler() http.Handler {
	return promhttp.InstrumentMetricHandler(r.registry, promhttp.HandlerFor(r.registry, promhttp.HandlerOpts{}))
}
