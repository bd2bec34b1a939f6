// Package healthpb has the messages of gRPC's health checks. A member answers SERVING until it stops, even without a
// leader. The call needs no authentication:
//
//	res := &healthpb.HealthCheckResponse{}
//	err := conn.Invoke(ctx, "/grpc.health.v1.Health/Check", &healthpb.HealthCheckRequest{}, res)
package healthpb
