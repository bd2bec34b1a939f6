package powercut

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strconv"
	"sync"
	"time"

	"github.com/stretchr/testify/require"

	"etcd.alt/client"
	"etcd.alt/test/member"
)

const (
	writers       = 16
	keysPerWriter = 64
)

// ledger has the versions of all keys that were sent and acknowledged. Each key has one writer.
type ledger [writers * keysPerWriter]struct{ sent, acknowledged int64 }

// valueOf returns the value of a key in a version. It has 16 bytes to 128 KiB, and cannot be compressed.
func valueOf(key int, version int64) string {
	var seed [32]byte
	copy(seed[:], fmt.Sprint(key, version))
	source := rand.NewChaCha8(seed)
	value := make([]byte, 16<<(source.Uint64()%14))
	_, _ = source.Read(value) // it never fails
	return string(value)
}

// put writes the next version of a key.
func (l *ledger) put(ctx context.Context, c *client.Client, key int) error {
	l[key].sent++
	_, err := c.Put(ctx, strconv.Itoa(key), valueOf(key, l[key].sent))
	if err == nil {
		l[key].acknowledged = l[key].sent
	}
	return err
}

// fill writes the next version of each key.
func (l *ledger) fill(s *site, m *member.Member) {
	s.t.Helper()
	c := s.connect(m)
	defer c.Close()
	for key := range l {
		require.NoError(s.t, l.put(s.t.Context(), c, key))
	}
}

// load overwrites keys, compacts and defragments while during runs. It calls during after the first acknowledged put.
// A writer ends at its first error.
func (l *ledger) load(s *site, m *member.Member, during func()) {
	s.t.Helper()
	c := s.connect(m)
	defer c.Close()
	require.NoError(s.t, l.put(s.t.Context(), c, 0))
	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := context.WithCancel(s.t.Context())
	defer cancel()
	for w := range writers {
		wg.Go(func() {
			for l.put(ctx, c, w*keysPerWriter+rand.N(keysPerWriter)) == nil {
			}
		})
	}
	wg.Go(func() { maintain(ctx, c, m.Address()) })
	during()
}

// maintain compacts and defragments until ctx ends. It ignores errors, because a power cut causes them.
func maintain(ctx context.Context, c *client.Client, address string) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-time.After(rand.N(500 * time.Millisecond)):
		}
		if status, err := c.Status(ctx, address); err == nil {
			_, _ = c.Compact(ctx, status.Header.Revision)
		}
		if rand.N(3) == 0 {
			_, _ = c.Defragment(ctx, address)
		}
	}
}

// verify fails the test if the member lacks an acknowledged put, or has a value that was never sent.
// Later calls expect the versions that this one has found.
func (l *ledger) verify(s *site, m *member.Member) {
	s.t.Helper()
	c := s.connect(m)
	defer c.Close()
	res, err := c.Get(s.t.Context(), "", client.WithPrefix())
	require.NoError(s.t, err, "the member's log:\n%s", m.Log())
	var found [len(l)]int64
	for _, kv := range res.Kvs {
		key, err := strconv.Atoi(string(kv.Key))
		require.NoError(s.t, err)
		require.True(s.t, string(kv.Value) == valueOf(key, kv.Version), "key %d has a wrong value in version %d", key, kv.Version)
		found[key] = kv.Version
	}
	for key, version := range found {
		require.GreaterOrEqual(s.t, version, l[key].acknowledged, "key %d has lost acknowledged puts", key)
		require.LessOrEqual(s.t, version, l[key].sent, "key %d has puts that were never sent", key)
		l[key].acknowledged, l[key].sent = version, version
	}
}

// puts returns the number of acknowledged puts.
func (l *ledger) puts() (n int64) {
	for _, key := range l {
		n += key.acknowledged
	}
	return n
}
