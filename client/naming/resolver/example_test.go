package resolver_test

import (
	"context"
	"fmt"
	"log"
	"net"
	"os"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"etcd.alt/api/healthpb"
	"etcd.alt/client"
	"etcd.alt/client/naming/endpoints"
	"etcd.alt/client/naming/resolver"
	"etcd.alt/embed"
	testmember "etcd.alt/test/member"
)

// A gRPC connection finds a service by its name. Here the service is the member itself.
func Example() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	dir, err := os.MkdirTemp("", "resolver")
	if err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(dir)
	service, err := testmember.Listen() // a free port of 127.0.0.1
	if err != nil {
		log.Fatal(err)
	}
	member, err := embed.Start(embed.Config{Dir: dir, ClientListeners: []net.Listener{service}})
	if err != nil {
		log.Fatal(err)
	}
	defer member.Close()
	c, err := member.NewClient(ctx, client.Config{})
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	m, err := endpoints.NewManager(c, "health")
	if err != nil {
		log.Fatal(err)
	}
	if err := m.AddEndpoint(ctx, "health/a", endpoints.Endpoint{Addr: service.Addr().String()}); err != nil {
		log.Fatal(err)
	}

	builder, err := resolver.NewBuilder(c)
	if err != nil {
		log.Fatal(err)
	}
	conn, err := grpc.NewClient("etcd:///health", grpc.WithResolvers(builder), grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		log.Fatal(err)
	}
	defer conn.Close()
	res := &healthpb.HealthCheckResponse{}
	if err := conn.Invoke(ctx, "/grpc.health.v1.Health/Check", &healthpb.HealthCheckRequest{}, res); err != nil {
		log.Fatal(err)
	}
	fmt.Println(res.Status)
	// Output: SERVING
}
