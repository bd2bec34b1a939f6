package tracing

import (
	"context"
	"net"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	commonpb "go.opentelemetry.io/proto/otlp/common/v1"
	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"
	"go.uber.org/zap"
	"google.golang.org/grpc/codes"

	"etcd.alt/internal/rpc"
)

const (
	// batchSpans is the largest number of spans in one export.
	batchSpans = 512
	// queuedSpans is the largest number of spans that wait for an export.
	queuedSpans = 2048
	// exportInterval is the time between two exports if there are few spans.
	exportInterval = 5 * time.Second
	// exportTimeout bounds one export.
	exportTimeout = 10 * time.Second
	// lastTimeout bounds the final exports of Run, after its stop channel is closed.
	lastTimeout = 2 * time.Second
)

// Config is the configuration of a Tracer.
type Config struct {
	Address           string // of the collector, host:port; the connection has no TLS
	Service           string // name of the service in all spans
	Instance          string // id of the member in all spans; empty: none
	SamplesPerMillion uint   // sampling rate for traces that begin at this member
	Logger            *zap.Logger
}

// A Tracer collects the spans of calls.
type Tracer struct {
	config   Config
	exporter *exporter
	interval time.Duration // between two exports
	grace    time.Duration // bounds the final exports after Run's stop channel is closed
	spans    chan *tracepb.Span
	dropped  atomic.Uint64 // spans dropped since the last warning
}

// New returns a Tracer. Run sends its spans.
func New(c Config) *Tracer {
	return &Tracer{config: c, exporter: newExporter(c), interval: exportInterval, grace: lastTimeout, spans: make(chan *tracepb.Span, queuedSpans)}
}

// Call queues the span of an ended call, if the call is sampled. It does not block.
func (t *Tracer) Call(c rpc.EndedCall) {
	p, ok := parseParent(c.TraceParent)
	if !ok {
		if !sampled(t.config.SamplesPerMillion) {
			return
		}
		p = parent{trace: newTrace(), sampled: true}
	}
	if !p.sampled {
		return
	}
	select {
	case t.spans <- span(c, p, ok):
	default:
		t.dropped.Add(1)
	}
}

const (
	// flagSampled is the flag of a sampled trace.
	flagSampled = 1
	// flagsRemote means that the parent is a span of another process.
	flagsRemote = uint32(tracepb.SpanFlags_SPAN_FLAGS_CONTEXT_HAS_IS_REMOTE_MASK | tracepb.SpanFlags_SPAN_FLAGS_CONTEXT_IS_REMOTE_MASK)
)

// span returns the span of a call, following OpenTelemetry's semantic conventions for RPCs.
func span(c rpc.EndedCall, p parent, child bool) *tracepb.Span {
	id, method, end := newSpan(), strings.TrimPrefix(c.Path, "/"), time.Now()
	s := &tracepb.Span{
		TraceId: p.trace[:], SpanId: id[:], Flags: flagSampled, Name: method, Kind: tracepb.Span_SPAN_KIND_SERVER,
		StartTimeUnixNano: uint64(end.Add(-c.Took).UnixNano()), EndTimeUnixNano: uint64(end.UnixNano()),
		Attributes: []*commonpb.KeyValue{
			text("rpc.system.name", "grpc"),
			text("rpc.method", method),
			text("rpc.response.status_code", codeName(c.Code)),
		},
	}
	if child {
		s.ParentSpanId, s.TraceState = p.span[:], parseState(c.TraceState)
		s.Flags |= flagsRemote
	}
	if host, port, err := net.SplitHostPort(c.Remote.String()); err == nil {
		s.Attributes = append(s.Attributes, text("client.address", host))
		if n, err := strconv.ParseUint(port, 10, 16); err == nil {
			s.Attributes = append(s.Attributes, &commonpb.KeyValue{Key: "client.port", Value: &commonpb.AnyValue{Value: &commonpb.AnyValue_IntValue{IntValue: int64(n)}}})
		}
	}
	switch c.Code {
	case codes.Unknown, codes.DeadlineExceeded, codes.Unimplemented, codes.Internal, codes.Unavailable, codes.DataLoss:
		s.Status = &tracepb.Status{Code: tracepb.Status_STATUS_CODE_ERROR}
		s.Attributes = append(s.Attributes, text("error.type", codeName(c.Code)))
	}
	return s
}

func text(key, value string) *commonpb.KeyValue {
	return &commonpb.KeyValue{Key: key, Value: &commonpb.AnyValue{Value: &commonpb.AnyValue_StringValue{StringValue: strings.ToValidUTF8(value, "?")}}}
}

// Run sends the spans to the collector until stop is closed. It then sends the remaining spans, for
// at most lastTimeout.
func (t *Tracer) Run(stop <-chan struct{}) {
	defer t.exporter.close()
	ctx, release := untilAfter(stop, t.grace)
	defer release()
	tick := time.NewTicker(t.interval)
	defer tick.Stop()
	b := batch{tracer: t}
	for {
		spans := t.spans
		if b.full() { // the last export has failed: the next one is at the next tick
			spans = nil
		}
		select {
		case s := <-spans:
			if b.spans = append(b.spans, s); b.full() {
				b.export(ctx)
			}
		case <-tick.C:
			if dropped := t.dropped.Swap(0); dropped > 0 {
				t.config.Logger.Warn("dropped spans: the collector is away or too slow", zap.Uint64("spans", dropped))
			}
			b.export(ctx)
		case <-stop:
			b.exportAll(ctx)
			return
		}
	}
}

// untilAfter returns a context that ends when grace has passed after stop was closed.
func untilAfter(stop <-chan struct{}, grace time.Duration) (ctx context.Context, release func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var watch sync.WaitGroup
	watch.Go(func() {
		select {
		case <-stop:
		case <-ctx.Done():
			return
		}
		last := time.NewTimer(grace)
		defer last.Stop()
		select {
		case <-last.C:
			cancel()
		case <-ctx.Done():
		}
	})
	return ctx, func() {
		cancel()
		watch.Wait()
	}
}

// A batch is the spans of the next export. It belongs to the goroutine of Run.
type batch struct {
	tracer *Tracer
	spans  []*tracepb.Span
	failed bool // the last export failed
}

func (b *batch) full() bool { return len(b.spans) >= batchSpans }

// export sends the batch. It keeps the spans if a later attempt may succeed.
func (b *batch) export(ctx context.Context) {
	if len(b.spans) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, exportTimeout)
	defer cancel()
	err := b.tracer.exporter.export(ctx, b.spans)
	if address := zap.String("collector", b.tracer.config.Address); err != nil && !b.failed {
		b.tracer.config.Logger.Warn("failed to export traces", address, zap.Error(err))
	} else if err == nil && b.failed {
		b.tracer.config.Logger.Info("exporting traces again", address)
	}
	b.failed = err != nil
	switch {
	case err == nil:
		b.spans = nil
	case !isTemporary(err):
		b.tracer.dropped.Add(uint64(len(b.spans)))
		b.spans = nil
	}
}

// exportAll sends the batch and all queued spans. It stops at the first failed export.
func (b *batch) exportAll(ctx context.Context) {
	for {
		for len(b.tracer.spans) > 0 && !b.full() {
			b.spans = append(b.spans, <-b.tracer.spans)
		}
		if len(b.spans) == 0 {
			return
		}
		if b.export(ctx); b.failed {
			return
		}
	}
}
