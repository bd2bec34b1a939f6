package server

import (
	"net"
	"strings"

	"google.golang.org/protobuf/reflect/protoreflect"

	"etcd.alt/api/wire"
	"etcd.alt/internal/rpc"
	"etcd.alt/internal/tracing"
)

// maxSamplingRate is the --distributed-tracing-sampling-rate that samples every trace.
const maxSamplingRate = 1_000_000

// trace returns a callback that sends the spans of unary calls to a collector until the
// member stops. It returns nil without --enable-distributed-tracing.
func (m *Member) trace(methods []rpc.Method) (func(rpc.EndedCall), error) {
	c := m.config
	if !c.DistributedTracing {
		return nil, nil
	}
	unary, err := unaryMethods(methods)
	if err != nil {
		return nil, err
	}
	t := tracing.New(tracing.Config{
		Address: c.TracingAddress, Service: c.TracingServiceName, Instance: c.TracingInstanceID,
		SamplesPerMillion: c.TracingSamplingRate, Logger: m.logger.Named("tracing"),
	})
	m.background.Go(func() { t.Run(m.stopTicks) })
	return func(call rpc.EndedCall) {
		if unary[call.Path] {
			t.Call(call)
		}
	}, nil
}

// unaryMethods returns the paths of the methods with one request and one response.
func unaryMethods(methods []rpc.Method) (map[string]bool, error) {
	described, err := wire.Descriptors()
	if err != nil {
		return nil, err
	}
	unary := map[string]bool{}
	for _, m := range methods {
		name := strings.ReplaceAll(strings.TrimPrefix(m.Path, "/"), "/", ".")
		d, err := described.FindDescriptorByName(protoreflect.FullName(name))
		if err != nil {
			continue // reflection v1alpha has no descriptor here, and is a stream
		}
		if method, ok := d.(protoreflect.MethodDescriptor); ok {
			unary[m.Path] = !method.IsStreamingClient() && !method.IsStreamingServer()
		}
	}
	return unary, nil
}

// isCollector reports whether address has the form host:port.
func isCollector(address string) bool {
	_, port, err := net.SplitHostPort(address)
	return err == nil && port != "" && !strings.Contains(address, "/")
}
