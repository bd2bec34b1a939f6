package mirror_test

import (
	"context"
	"fmt"
	"log"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"etcd.alt/client"
	"etcd.alt/client/mirror"
	"etcd.alt/embed"
)

// connect returns a client of a member in this process.
func connect(ctx context.Context) (c *client.Client, stop func()) {
	dir, err := os.MkdirTemp("", "mirror")
	if err != nil {
		log.Fatal(err)
	}
	m, err := embed.Start(embed.Config{Dir: dir})
	if err != nil {
		log.Fatal(err)
	}
	if c, err = m.NewClient(ctx, client.Config{}); err != nil {
		log.Fatal(err)
	}
	return c, func() {
		c.Close()
		m.Close()
		os.RemoveAll(dir)
	}
}

// A map has the same content as the cluster.
func ExampleSyncer() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	c, stop := connect(ctx)
	defer stop()
	if _, err := c.Put(ctx, "config/color", "red"); err != nil {
		log.Fatal(err)
	}

	copied := map[string]string{}
	s := mirror.NewSyncer(c, "config/", 0)
	for page, err := range s.SyncBase(ctx) {
		if err != nil {
			log.Fatal(err)
		}
		for _, kv := range page.Kvs {
			copied[string(kv.Key)] = string(kv.Value)
		}
	}
	fmt.Println(copied)

	if _, err := c.Put(ctx, "config/color", "blue"); err != nil {
		log.Fatal(err)
	}
	for _, e := range (<-s.SyncUpdates(ctx)).Events {
		copied[string(e.Kv.Key)] = string(e.Kv.Value)
	}
	fmt.Println(copied)
	// Output:
	// map[config/color:red]
	// map[config/color:blue]
}

// The pages have each key once, at one revision. The changes begin with the next revision, also of writes
// between the pages.
func TestSyncer_LeavesNothingOut(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	c, stop := connect(ctx)
	defer stop()
	const keys = 2500
	for i := 0; i < keys; i += 100 {
		var puts []client.Op
		for j := range 100 {
			puts = append(puts, client.OpPut(fmt.Sprintf("p/%04d", i+j), "first"))
		}
		_, err := c.Txn().Then(puts...).Commit(ctx)
		require.NoError(t, err)
	}
	s := mirror.NewSyncer(c, "", 0)
	found, pages := 0, 0
	for page, err := range s.SyncBase(ctx) {
		require.NoError(t, err)
		pages++
		for _, kv := range page.Kvs {
			require.Equal(t, fmt.Sprintf("p/%04d", found), string(kv.Key))
			require.Equal(t, "first", string(kv.Value))
			found++
		}
		_, err := c.Put(ctx, "p/2499", fmt.Sprint("after page ", pages))
		require.NoError(t, err)
	}
	require.Equal(t, keys, found)
	updates := s.SyncUpdates(ctx)
	for got := 0; got < pages; {
		res := <-updates
		require.NoError(t, res.Err())
		for _, e := range res.Events {
			got++
			require.Equal(t, fmt.Sprint("after page ", got), string(e.Kv.Value))
			require.Equal(t, s.Revision()+int64(got), e.Kv.ModRevision)
		}
	}
}

func TestSyncBase_ReadsFewerKeysIfValuesAreLarge(t *testing.T) {
	c, stop := connect(t.Context())
	defer stop()
	for i := range 50 {
		_, err := c.Put(t.Context(), fmt.Sprint(i), strings.Repeat("v", 1_000_000))
		require.NoError(t, err)
	}
	var keys []int
	for page, err := range mirror.NewSyncer(c, "", 0).SyncBase(t.Context()) {
		require.NoError(t, err)
		keys = append(keys, len(page.Kvs))
	}
	require.Equal(t, []int{32, 16, 2}, keys)
}
