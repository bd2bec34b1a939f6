package main

import (
	"cmp"
	"errors"
	"slices"
	"time"
)

// sample is the result of one run of a load against one server.
type sample struct {
	Requests int           `json:"requests"`
	Wall     time.Duration `json:"wall_ns"`
	CPU      time.Duration `json:"server_cpu_ns"`
	Mean     time.Duration `json:"mean_ns"`
	P50      time.Duration `json:"p50_ns,omitempty"` // 0 if unknown
	P99      time.Duration `json:"p99_ns,omitempty"`
	Others   float64       `json:"others"` // part of the machine that other processes used
}

func (s sample) perRequest() float64 { return s.CPU.Seconds() / float64(s.Requests) }
func (s sample) rate() float64       { return float64(s.Requests) / s.Wall.Seconds() }
func (s sample) mean() float64       { return s.Mean.Seconds() }
func (s sample) p50() float64        { return s.P50.Seconds() }
func (s sample) p99() float64        { return s.P99.Seconds() }

// series has the samples of one server under one load, or the reason why there are none.
type series struct {
	Server  string   `json:"server"`
	Samples []sample `json:"samples,omitempty"`
	Peak    int64    `json:"peak_bytes,omitempty"` // VmHWM at the end
	Why     string   `json:"not_measured,omitempty"`
}

// row has the results of all servers under one load, in the order of their turns.
type row struct {
	ID     string   `json:"id"`
	Name   string   `json:"name"`
	Client string   `json:"client"`
	Series []series `json:"series"`
}

// figure is a measurement of one server outside the rows, such as a time, a size or a ratio.
type figure struct {
	ID     string    `json:"id"`
	Name   string    `json:"name"`
	Unit   string    `json:"unit"`
	Server string    `json:"server"`
	Values []float64 `json:"values,omitempty"`
	Worst  bool      `json:"worst"` // use the worst of the values, not their median
	Why    string    `json:"not_measured,omitempty"`
}

// results has all measured values.
type results struct {
	Rows    []row    `json:"rows"`
	Figures []figure `json:"figures"`
	Curves  []curve  `json:"curves,omitempty"`
}

// spread is a median with the lowest and the highest value.
type spread struct{ Mid, Low, High float64 }

// spreadOf returns the spread of values. It panics if there are none.
func spreadOf(values []float64) spread {
	v := slices.Sorted(slices.Values(values))
	mid := v[len(v)/2]
	if len(v)%2 == 0 {
		mid = (mid + v[len(v)/2-1]) / 2
	}
	return spread{Mid: mid, Low: v[0], High: v[len(v)-1]}
}

// of returns the spread of one metric over the samples.
func (s series) of(metric func(sample) float64) spread {
	v := make([]float64, len(s.Samples))
	for i, x := range s.Samples {
		v[i] = metric(x)
	}
	return spreadOf(v)
}

// ratio compares two servers' samples turn by turn, because a disturbance affects both servers
// of a turn. The middle value is the ratio of the medians.
func ratio(a, b series, metric func(sample) float64) (spread, error) {
	for _, s := range []series{a, b} {
		if s.Why != "" {
			return spread{}, errors.New(s.Server + ": " + s.Why)
		}
	}
	n := min(len(a.Samples), len(b.Samples))
	if n == 0 {
		return spread{}, errors.New("no samples")
	}
	turns := make([]float64, n)
	for i := range turns {
		under := metric(b.Samples[i])
		if under == 0 {
			return spread{}, errors.New(b.Server + ": a sample is zero")
		}
		turns[i] = metric(a.Samples[i]) / under
	}
	r := spreadOf(turns)
	r.Mid = a.of(metric).Mid / b.of(metric).Mid
	return r, nil
}

// value returns the spread of the figure's values. If Worst is set, Mid is the highest value.
func (f figure) value() (spread, error) {
	if f.Why != "" {
		return spread{}, errors.New(f.Server + ": " + f.Why)
	}
	if len(f.Values) == 0 {
		return spread{}, errors.New(f.Server + ": no values")
	}
	s := spreadOf(f.Values)
	if f.Worst {
		s.Mid = s.High
	}
	return s, nil
}

// find returns a server's series in the row with this ID, or an empty series with Why set.
func (r results) find(id, server string) series {
	for _, row := range r.Rows {
		if row.ID != id {
			continue
		}
		for _, s := range row.Series {
			if s.Server == server {
				return s
			}
		}
	}
	return series{Server: server, Why: "not in this run"}
}

func (r results) figure(id, server string) figure {
	for _, f := range r.Figures {
		if f.ID == id && f.Server == server {
			return f
		}
	}
	return figure{ID: id, Server: server, Why: "not in this run"}
}

// micros returns a metric of a server in microseconds.
func micros(s series, metric func(sample) float64) (spread, error) {
	if s.Why != "" || len(s.Samples) == 0 {
		return spread{}, errors.New(s.Server + ": " + cmp.Or(s.Why, "no samples"))
	}
	of := s.of(metric)
	return spread{of.Mid * 1e6, of.Low * 1e6, of.High * 1e6}, nil
}
