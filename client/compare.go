package client

import (
	"errors"
	"fmt"

	"etcd.alt/api/etcdserverpb"
)

// Cmp is a condition of a transaction. Compare creates it.
type Cmp struct {
	message *etcdserverpb.Compare
	err     error
}

func target(key string, t etcdserverpb.Compare_CompareTarget) Cmp {
	return Cmp{message: &etcdserverpb.Compare{Key: []byte(key), Target: t}}
}

// Value stands for the value of a key. If the key does not exist, no comparison is true.
func Value(key string) Cmp { return target(key, etcdserverpb.Compare_VALUE) }

// Version stands for the number of puts since the key was created, 0 if it does not exist.
func Version(key string) Cmp { return target(key, etcdserverpb.Compare_VERSION) }

// CreateRevision stands for the revision at which the key was created, 0 if it does not exist.
func CreateRevision(key string) Cmp { return target(key, etcdserverpb.Compare_CREATE) }

// ModRevision stands for the revision of the last write of the key, 0 if it does not exist.
func ModRevision(key string) Cmp { return target(key, etcdserverpb.Compare_MOD) }

// LeaseValue stands for the lease of the key, 0 for none.
func LeaseValue(key string) Cmp { return target(key, etcdserverpb.Compare_LEASE) }

// Compare returns a condition. op is "=", "!=", "<" or ">". v is a string or []byte for Value, and
// an int, int64 or LeaseID otherwise.
func Compare(c Cmp, op string, v any) Cmp {
	if c.message == nil {
		return c
	}
	m := &etcdserverpb.Compare{Key: c.message.Key, RangeEnd: c.message.RangeEnd, Target: c.message.Target}
	c = Cmp{message: m, err: c.err}
	switch op {
	case "=":
		m.Result = etcdserverpb.Compare_EQUAL
	case "!=":
		m.Result = etcdserverpb.Compare_NOT_EQUAL
	case "<":
		m.Result = etcdserverpb.Compare_LESS
	case ">":
		m.Result = etcdserverpb.Compare_GREATER
	default:
		c.err = fmt.Errorf("client: Compare: operator %q is none of =, !=, <, >", op)
	}
	if m.Target == etcdserverpb.Compare_VALUE {
		switch v := v.(type) {
		case string:
			m.TargetUnion = &etcdserverpb.Compare_Value{Value: []byte(v)}
		case []byte:
			m.TargetUnion = &etcdserverpb.Compare_Value{Value: v}
		default:
			c.err = fmt.Errorf("client: Compare: a value cannot be compared with a %T", v)
		}
		return c
	}
	var n int64
	switch v := v.(type) {
	case int:
		n = int64(v)
	case int64:
		n = v
	case LeaseID:
		n = int64(v)
	default:
		c.err = fmt.Errorf("client: Compare: a number cannot be compared with a %T", v)
	}
	switch m.Target {
	case etcdserverpb.Compare_VERSION:
		m.TargetUnion = &etcdserverpb.Compare_Version{Version: n}
	case etcdserverpb.Compare_CREATE:
		m.TargetUnion = &etcdserverpb.Compare_CreateRevision{CreateRevision: n}
	case etcdserverpb.Compare_MOD:
		m.TargetUnion = &etcdserverpb.Compare_ModRevision{ModRevision: n}
	case etcdserverpb.Compare_LEASE:
		m.TargetUnion = &etcdserverpb.Compare_Lease{Lease: n}
	}
	return c
}

// check returns the error of an invalid condition.
func (c Cmp) check() error {
	if c.err == nil && c.message.GetTargetUnion() == nil {
		return errors.New("client: a condition of a transaction was not made by Compare")
	}
	return c.err
}

// WithRange returns the condition for all keys from its key up to, but not including, end.
func (c Cmp) WithRange(end string) Cmp {
	if c.message == nil {
		return c
	}
	m := c.message
	return Cmp{message: &etcdserverpb.Compare{Key: m.Key, RangeEnd: []byte(end), Target: m.Target, Result: m.Result, TargetUnion: m.TargetUnion}, err: c.err}
}

// WithPrefix returns the condition for all keys that begin with its key. An empty key stands for
// all keys.
func (c Cmp) WithPrefix() Cmp {
	if c.message == nil {
		return c
	}
	end := string(prefixEnd(c.message.Key))
	if c = c.WithRange(end); len(c.message.Key) == 0 {
		c.message.Key = []byte{0}
	}
	return c
}
