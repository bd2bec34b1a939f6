// Package lockpb has the messages of the service Lock, with which a member takes a lock for a client. lease is the ID
// of the client's lease, and the lock ends with it:
//
//	res := &lockpb.LockResponse{}
//	err := conn.Invoke(ctx, "/v3lockpb.Lock/Lock", &lockpb.LockRequest{Name: []byte("printer"), Lease: lease}, res)
//
// Go programs should prefer concurrency.Mutex, which has more features and interoperates with this service.
package lockpb
