package tracing

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"time"

	commonpb "go.opentelemetry.io/proto/otlp/common/v1"
	resourcepb "go.opentelemetry.io/proto/otlp/resource/v1"
	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"
	"google.golang.org/genproto/googleapis/rpc/code"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
)

// exportPath is the path of the collector's gRPC method that receives spans.
const exportPath = "/opentelemetry.proto.collector.trace.v1.TraceService/Export"

// largestAnswer limits the bytes that are read from the body of a collector's response.
const largestAnswer = 64 << 10

// An exporter sends spans to a collector. It belongs to one goroutine.
type exporter struct {
	url       string
	resource  *resourcepb.Resource
	transport *http.Transport
}

func newExporter(c Config) *exporter {
	protocols := new(http.Protocols)
	protocols.SetUnencryptedHTTP2(true)
	e := &exporter{
		url:       "http://" + c.Address + exportPath,
		resource:  &resourcepb.Resource{Attributes: []*commonpb.KeyValue{text("service.name", c.Service)}},
		transport: &http.Transport{Protocols: protocols, IdleConnTimeout: time.Minute},
	}
	if c.Instance != "" {
		e.resource.Attributes = append(e.resource.Attributes, text("service.instance.id", c.Instance))
	}
	return e
}

func (e *exporter) close() { e.transport.CloseIdleConnections() }

// reconnect makes the next export use a new connection. After a timeout the transport would keep the old one, although the
// host of the collector may be gone. If the old connection is not idle yet, it ends by IdleConnTimeout.
func (e *exporter) reconnect() {
	e.close()
	e.transport = e.transport.Clone()
}

// export makes one unary call over gRPC. The error is a status if the collector has answered
// with one.
func (e *exporter) export(ctx context.Context, spans []*tracepb.Span) error {
	// TracesData has the same wire format as ExportTraceServiceRequest.
	message, err := proto.Marshal(&tracepb.TracesData{ResourceSpans: []*tracepb.ResourceSpans{{
		Resource:   e.resource,
		ScopeSpans: []*tracepb.ScopeSpans{{Scope: &commonpb.InstrumentationScope{Name: "etcd.alt"}, Spans: spans}},
	}}})
	if err != nil {
		return status.Error(codes.Internal, err.Error())
	}
	const prefix = 5 // gRPC's message prefix: the compression flag and a 4-byte length
	body := binary.BigEndian.AppendUint32(make([]byte, 1, prefix+len(message)), uint32(len(message)))
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, e.url, bytes.NewReader(append(body, message...)))
	if err != nil {
		return err
	}
	req.Header.Set("Content-Type", "application/grpc")
	req.Header.Set("TE", "trailers")
	res, err := e.transport.RoundTrip(req)
	if err != nil {
		e.reconnect()
		return err
	}
	defer res.Body.Close()
	if res.StatusCode != http.StatusOK {
		return fmt.Errorf("the collector answers with HTTP status %s", res.Status)
	}
	if _, err := io.Copy(io.Discard, io.LimitReader(res.Body, largestAnswer)); err != nil {
		return err
	}
	return grpcStatus(res)
}

// grpcStatus returns the gRPC status of a response after its body was read. A trailers-only
// response has the status in its headers.
func grpcStatus(res *http.Response) error {
	code, err := strconv.ParseUint(cmp.Or(res.Trailer.Get("Grpc-Status"), res.Header.Get("Grpc-Status")), 10, 8)
	if err != nil {
		return errors.New("the answer of the collector has no gRPC status")
	}
	text := cmp.Or(res.Trailer.Get("Grpc-Message"), res.Header.Get("Grpc-Message"))
	if plain, err := url.PathUnescape(text); err == nil {
		text = plain
	}
	return status.Error(codes.Code(code), text) // nil for OK
}

// isTemporary reports whether OTLP allows the same spans to be sent again after err.
func isTemporary(err error) bool {
	s, answered := status.FromError(err)
	return !answered || slices.Contains([]codes.Code{codes.Canceled, codes.DeadlineExceeded, codes.Aborted, codes.OutOfRange, codes.Unavailable, codes.DataLoss}, s.Code())
}

// codeName returns the name of a code in the specification of gRPC, such as NOT_FOUND.
func codeName(c codes.Code) string { return code.Code(c).String() }
