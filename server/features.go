package server

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"etcd.alt/internal/metrics"
)

// The stages of a feature gate.
const (
	stageAlpha = "ALPHA"
	stageBeta  = "BETA"
)

// Each of these two gates switches all gates of its stage.
const (
	allAlpha = "AllAlpha"
	allBeta  = "AllBeta"
)

// A feature is one gate of --feature-gates.
type feature struct {
	name, stage string
	standard    bool // the default
}

// features are the gates of upstream 3.7, by name.
var features = []feature{
	{allAlpha, stageAlpha, false},
	{allBeta, stageBeta, false},
	{"CompactHashCheck", stageAlpha, true}, // false in upstream, where a hash costs more
	{"FastLeaseKeepAlive", stageBeta, true},
	{"InitialCorruptCheck", stageAlpha, false},
	{"LeaseCheckpoint", stageAlpha, false},
	{"LeaseCheckpointPersist", stageAlpha, false},
	{"PriorityRequest", stageAlpha, false},
	{"SetMemberLocalAddr", stageAlpha, false},
	{"StopGRPCServiceOnDefrag", stageAlpha, false},
	{"TxnModeWriteWithSharedBuffer", stageBeta, true},
}

// gate returns the field that a gate switches; nil if this version has no code
// behind the gate.
func (c *Config) gate(name string) *bool {
	switch name {
	case "InitialCorruptCheck":
		return &c.InitialCorruptCheck
	case "CompactHashCheck":
		return &c.CompactHashCheck
	case "SetMemberLocalAddr":
		return &c.SetMemberLocalAddr
	}
	return nil
}

// gates are the feature gates that were given.
type gates struct {
	given map[string]bool
	text  string
}

// featureGates is a Config as the value of --feature-gates, "Name=true,Other=false".
type featureGates Config

// Set implements flag.Value. It adds to the gates of earlier calls. An empty s restores the defaults.
func (g *featureGates) Set(s string) error {
	if s != "" && g.gates.text != "" {
		s = g.gates.text + "," + s
	}
	given := map[string]bool{}
	var wrong []string
	for part := range strings.SplitSeq(s, ",") {
		if part = strings.TrimSpace(part); part == "" {
			continue
		}
		name, value, _ := strings.Cut(part, "=")
		name = strings.TrimSpace(name)
		var on boolean
		switch {
		case !slices.ContainsFunc(features, func(f feature) bool { return f.name == name }):
			wrong = append(wrong, fmt.Sprintf("unrecognized feature gate %q", name))
		case on.Set(strings.TrimSpace(value)) != nil:
			wrong = append(wrong, fmt.Sprintf("%q: expected %s=true or %s=false", part, name, name))
		}
		given[name] = bool(on)
	}
	if len(wrong) > 0 {
		return errors.New(strings.Join(wrong, ", "))
	}
	c := (*Config)(g)
	c.gates = gates{given: given, text: s}
	for _, f := range features {
		if field := c.gate(f.name); field != nil {
			*field = c.gates.open(f)
		}
	}
	return nil
}

// String implements flag.Value.
func (g *featureGates) String() string { return g.gates.text }

func (g *featureGates) plural() {}

// open reports whether a gate is enabled. Its own setting counts first, then AllAlpha or
// AllBeta, then its default.
func (g *gates) open(f feature) bool {
	if on, ok := g.given[f.name]; ok {
		return on
	}
	stage := allAlpha
	if f.stage == stageBeta {
		stage = allBeta
	}
	if on, ok := g.given[stage]; ok && f.name != stage {
		return on
	}
	return f.standard
}

// checkFeatures refuses LeaseCheckpointPersist unless LeaseCheckpoint is enabled.
func (v *validator) checkFeatures() {
	needed := slices.IndexFunc(features, func(f feature) bool { return f.name == "LeaseCheckpoint" })
	if v.gates.given["LeaseCheckpointPersist"] && !v.gates.open(features[needed]) {
		v.refuse("LeaseCheckpointPersist=true needs LeaseCheckpoint=true", "feature-gates")
	}
}

// idleGates returns the given gates that have no effect here and are not at their
// default.
func (c *Config) idleGates() []string {
	var idle []string
	for _, f := range features {
		if on, ok := c.gates.given[f.name]; ok && on != f.standard && c.gate(f.name) == nil && f.name != allAlpha && f.name != allBeta {
			idle = append(idle, fmt.Sprintf("%s=%t", f.name, on))
		}
	}
	return idle
}

// featureStates returns all feature gates for the metrics.
func (c *Config) featureStates() []metrics.Feature {
	states := make([]metrics.Feature, len(features))
	for i, f := range features {
		on := c.gates.open(f)
		if field := c.gate(f.name); field != nil {
			on = *field
		}
		states[i] = metrics.Feature{Name: f.name, Stage: f.stage, Enabled: on}
	}
	return states
}
