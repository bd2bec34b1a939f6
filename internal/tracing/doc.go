// Package tracing sends a span for each sampled call to an OpenTelemetry collector.
//
// If a call has W3C Trace Context metadata, it joins that trace, and is sampled if the caller has
// sampled the trace. Any other call begins a trace, which is sampled at the rate of
// Config.SamplesPerMillion. The collector gets the spans in batches, with OTLP over gRPC. The
// official SDK would make the program a quarter larger, so this package has a client of its own.
//
//   - parent.go reads the metadata and decides on sampling.
//   - tracer.go turns calls into spans and collects them. It never delays a call: if the
//     collector is slow or unreachable, spans are dropped, and their number is logged.
//   - export.go sends a batch.
package tracing
