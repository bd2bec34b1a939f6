package endpoints

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"etcd.alt/client"
)

// Endpoint is one address of a service.
type Endpoint struct {
	// Addr is the address to connect to, such as host:port.
	Addr string
	// Metadata is any value that JSON can encode. After a read it has the type that json.Unmarshal
	// chooses for an interface value, for example map[string]any.
	Metadata any
}

// Key2EndpointMap has endpoints by their keys in etcd.
type Key2EndpointMap map[string]Endpoint

// Operation tells whether an Update adds or deletes an endpoint.
type Operation uint8

const (
	// Add adds an endpoint, or replaces the one with the same key.
	Add Operation = iota
	// Delete deletes an endpoint.
	Delete
)

// Update is a change of one endpoint. Deletions have no Endpoint.
type Update struct {
	Op       Operation
	Key      string
	Endpoint Endpoint
}

// UpdateWithOpts is an Update with options for its put or delete, such as client.WithLease.
type UpdateWithOpts struct {
	Update
	Opts []client.OpOption
}

// NewAddUpdateOpts returns an update that adds an endpoint.
func NewAddUpdateOpts(key string, endpoint Endpoint, opts ...client.OpOption) *UpdateWithOpts {
	return &UpdateWithOpts{Op: Add, Key: key, Endpoint: endpoint, Opts: opts}
}

// NewDeleteUpdateOpts returns an update that deletes an endpoint.
func NewDeleteUpdateOpts(key string, opts ...client.OpOption) *UpdateWithOpts {
	return &UpdateWithOpts{Op: Delete, Key: key, Opts: opts}
}

// WatchChannel delivers changes of endpoints, in order.
type WatchChannel <-chan []*Update

// Manager manages the endpoints of one target. Keys begin with the target and a slash.
type Manager interface {
	// Update makes several changes in one transaction. Each key may occur once.
	Update(ctx context.Context, updates []*UpdateWithOpts) error
	// AddEndpoint adds an endpoint, or replaces the one with the same key.
	AddEndpoint(ctx context.Context, key string, endpoint Endpoint, opts ...client.OpOption) error
	// DeleteEndpoint deletes an endpoint. It succeeds if there is none.
	DeleteEndpoint(ctx context.Context, key string, opts ...client.OpOption) error
	// List returns all endpoints of the target.
	List(ctx context.Context) (Key2EndpointMap, error)
	// NewWatchChannel returns a channel of updates. The first delivery has all endpoints, and is empty
	// if there are none. Later deliveries have the changes. If the reader is slow, it gets only the
	// last change of each key, and none for an endpoint that was added and deleted meanwhile.
	// The channel is closed when ctx ends, when the client is closed, or when its user loses the permission to read.
	//
	// The first delivery needs no leader. If it comes from a member that lags, the missing changes follow it.
	NewWatchChannel(ctx context.Context) (WatchChannel, error)
}

// NewManager returns the manager of a target, such as "shop/cart".
func NewManager(c *client.Client, target string) (Manager, error) {
	switch {
	case c == nil:
		return nil, errors.New("endpoints: the client is nil")
	case target == "":
		return nil, errors.New("endpoints: the target is empty")
	}
	return &manager{client: c, prefix: target + "/"}, nil
}

type manager struct {
	client *client.Client
	prefix string
}

// stored is the JSON of an endpoint.
type stored struct {
	Op       Operation // always Add
	Addr     string
	Metadata any
}

// Update implements Manager.
func (m *manager) Update(ctx context.Context, updates []*UpdateWithOpts) error {
	ops := make([]client.Op, len(updates))
	for i, u := range updates {
		if !strings.HasPrefix(u.Key, m.prefix) {
			return fmt.Errorf("endpoints: the key %q does not begin with %q", u.Key, m.prefix)
		}
		switch u.Op {
		case Add:
			value, err := json.Marshal(stored{Addr: u.Endpoint.Addr, Metadata: u.Endpoint.Metadata})
			if err != nil {
				return fmt.Errorf("endpoints: encode the metadata of %q: %w", u.Key, err)
			}
			ops[i] = client.OpPut(u.Key, string(value), u.Opts...)
		case Delete:
			ops[i] = client.OpDelete(u.Key, u.Opts...)
		default:
			return fmt.Errorf("endpoints: the operation %d of %q is neither Add nor Delete", u.Op, u.Key)
		}
	}
	_, err := m.client.Txn().Then(ops...).Commit(ctx)
	return err
}

// AddEndpoint implements Manager.
func (m *manager) AddEndpoint(ctx context.Context, key string, endpoint Endpoint, opts ...client.OpOption) error {
	return m.Update(ctx, []*UpdateWithOpts{NewAddUpdateOpts(key, endpoint, opts...)})
}

// DeleteEndpoint implements Manager.
func (m *manager) DeleteEndpoint(ctx context.Context, key string, opts ...client.OpOption) error {
	return m.Update(ctx, []*UpdateWithOpts{NewDeleteUpdateOpts(key, opts...)})
}

// List implements Manager.
func (m *manager) List(ctx context.Context) (Key2EndpointMap, error) {
	all, _, err := m.list(ctx)
	return all, err
}

// list returns all endpoints and the revision of the read.
func (m *manager) list(ctx context.Context, opts ...client.OpOption) (Key2EndpointMap, int64, error) {
	res, err := m.client.Get(ctx, m.prefix, append(opts, client.WithPrefix())...)
	if err != nil {
		return nil, 0, err
	}
	all := Key2EndpointMap{}
	for _, kv := range res.Kvs {
		if e, ok := decode(kv); ok {
			all[string(kv.Key)] = e
		}
	}
	return all, res.Header.Revision, nil
}

// decode returns the endpoint stored in kv. It returns false if the value cannot be decoded as
// JSON: other programs may have keys below the target.
func decode(kv *client.KeyValue) (Endpoint, bool) {
	var s stored
	if json.Unmarshal(kv.Value, &s) != nil {
		return Endpoint{}, false
	}
	return Endpoint{Addr: s.Addr, Metadata: s.Metadata}, true
}
