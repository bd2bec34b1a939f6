package ctl

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"

	dto "github.com/prometheus/client_model/go"
	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"

	"etcd.alt/internal/dial"
)

// families are the metrics of a member, by name.
type families map[string]*dto.MetricFamily

// scraper reads the metrics of one member.
type scraper struct {
	endpoint, url string
	client        *http.Client
}

// scraper returns a scraper for the client URL of a member. The caller closes it.
func (t *tool) scraper(endpoint string) (*scraper, error) {
	config, err := t.tls([]string{endpoint})
	if err != nil {
		return nil, &failure{exitArguments, err}
	}
	dialer := dial.Dialer{Timeout: t.global.dialTimeout}
	transport := &http.Transport{}
	if config != nil {
		transport.TLSClientConfig = config()
	}
	transport.DialContext = func(ctx context.Context, _, address string) (net.Conn, error) { return dialer.DialTCP(ctx, address) }
	url := endpoint
	switch scheme, path, ok := strings.Cut(endpoint, "://"); {
	case ok && (scheme == "unix" || scheme == "unixs"):
		url = map[string]string{"unix": "http", "unixs": "https"}[scheme] + "://localhost"
		transport.DialContext = func(ctx context.Context, _, _ string) (net.Conn, error) { return dialer.Dial(ctx, "unix:"+path) }
	case ok:
	case config != nil:
		url = "https://" + endpoint
	default:
		url = "http://" + endpoint
	}
	return &scraper{endpoint, strings.TrimSuffix(url, "/") + "/metrics", &http.Client{Transport: transport}}, nil
}

// maxMetrics limits the size of a member's metrics page.
const maxMetrics = 16 << 20

func (s *scraper) scrape(ctx context.Context) (families, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, s.url, nil)
	if err != nil {
		return nil, badArguments("--endpoints: %w", err)
	}
	res, err := s.client.Do(req)
	if err != nil {
		return nil, fmt.Errorf("read the metrics of %s: %w", s.endpoint, err)
	}
	defer res.Body.Close()
	if res.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("read the metrics of %s: %s", s.endpoint, res.Status)
	}
	parser := expfmt.NewTextParser(model.UTF8Validation)
	all, err := parser.TextToMetricFamilies(io.LimitReader(res.Body, maxMetrics))
	if err != nil {
		return nil, fmt.Errorf("read the metrics of %s: %w", s.endpoint, err)
	}
	return all, nil
}

func (s *scraper) close() { s.client.CloseIdleConnections() }

// sum adds up a family's counters and gauges in which label has this value, or all of them if label is "". ok is
// false if none match.
func (f families) sum(name, label, value string) (sum float64, ok bool) {
	for _, m := range f[name].GetMetric() {
		if label == "" || labelOf(m, label) == value {
			sum += m.GetCounter().GetValue() + m.GetGauge().GetValue()
			ok = true
		}
	}
	return sum, ok
}

func labelOf(m *dto.Metric, name string) string {
	for _, l := range m.GetLabel() {
		if l.GetName() == name {
			return l.GetValue()
		}
	}
	return ""
}
