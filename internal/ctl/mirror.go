package ctl

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"
	"go.uber.org/zap"

	"etcd.alt/api/errs"
	"etcd.alt/client"
	mirrors "etcd.alt/client/mirror"
)

const (
	mirrorReport = 30 * time.Second // time between two totals on stdout
	// mirrorBytes limits the size of a transaction. A single operation may exceed it. Members accept 1.5 MiB by
	// default.
	mirrorBytes = 1536 << 10
	// mirrorOverhead is a rough upper bound of an operation's encoded size without its key and value.
	mirrorOverhead = 32
)

// change is a put or a delete at the destination.
type change struct {
	key string
	op  client.Op
	n   int // bytes
}

func (m *mirror) put(kv *client.KeyValue) change {
	key := m.name(kv.Key)
	return change{key, client.OpPut(key, string(kv.Value)), mirrorOverhead + len(key) + len(kv.Value)}
}

func (m *mirror) delete(kv *client.KeyValue) change {
	key := m.name(kv.Key)
	return change{key, client.OpDelete(key), mirrorOverhead + len(key)}
}

// mirror copies the keys of one cluster to another, and then follows their changes.
type mirror struct {
	from, to   *client.Client
	prefix     string // only keys with this prefix are copied
	rename     bool   // replace that prefix by newPrefix
	newPrefix  string
	oneCluster bool          // the destination is among the endpoints of the source
	maxOps     int           // limit of operations per transaction
	checkEvery time.Duration // time between two reads of awaitRestore
	copied     atomic.Int64
	next       int64     // all changes before this revision were written; 0 if there is none
	bar        *progress // progress of the initial copy
	warnings   io.Writer
}

// destination has the flags for the cluster that receives the keys.
type destination struct {
	cert, key, cacert string
	user, password    string
	insecureTransport bool
}

func (t *tool) makeMirrorCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "make-mirror [options] <destination>",
		Short: "Copy keys to another cluster, and follow their changes",
		Long: `Copy the keys of --endpoints to the cluster at <destination>, and then all their
changes, until a signal arrives. The number of copied keys is printed every 30 s.
Leases are not copied. A key that the destination also has is overwritten, and loses
its lease there. Other keys of the destination are kept.`,
	}
	f := cmd.Flags()
	m := &mirror{warnings: t.stderr, checkEvery: mirrorReport}
	var to destination
	f.StringVar(&m.prefix, "prefix", "", "copy only keys with this prefix")
	f.StringVar(&m.newPrefix, "dest-prefix", "", "prefix at the destination in place of --prefix")
	root := f.Bool("no-dest-prefix", false, "remove --prefix at the destination")
	rev := f.Int64("rev", 0, "follow the changes from this revision on, without a first copy (0: copy first)")
	f.IntVar(&m.maxOps, "max-txn-ops", 128, "maximal number of operations in a transaction at the destination")
	f.StringVar(&to.cert, "dest-cert", "", "file of the client's certificate for the destination")
	f.StringVar(&to.key, "dest-key", "", "file of the key of that certificate")
	f.StringVar(&to.cacert, "dest-cacert", "", "file with the CA certificates that verify the destination")
	f.StringVar(&to.user, "dest-user", "", "name[:password] to log in with at the destination")
	f.StringVar(&to.password, "dest-password", "", "password to log in with at the destination")
	f.BoolVar(&to.insecureTransport, "dest-insecure-transport", true, "use no TLS for a destination without a scheme, unless a TLS file is given")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		switch {
		case len(args) != 1:
			return badArguments("make-mirror takes one destination argument")
		case *root && m.newPrefix != "":
			return badArguments("`--dest-prefix` and `--no-dest-prefix` cannot be set at the same time, choose one")
		case m.maxOps < 1:
			return badArguments("--max-txn-ops must be at least 1, got %d", m.maxOps)
		case to.user == "" && to.password != "":
			return badArguments("--dest-password needs --dest-user")
		case (to.cert == "") != (to.key == ""):
			return badArguments("--dest-cert and --dest-key must be given together")
		}
		if err := refuseEmptyFiles(f, "dest-cert", "dest-key", "dest-cacert"); err != nil {
			return err
		}
		m.rename = *root || m.newPrefix != ""
		m.bar = t.progress(0, "copied")
		ctx := cmd.Context()
		unreached := func(err error) error {
			if *rev <= 0 {
				return err // the first copy is missing, so a signal is no normal end
			}
			return endedBy(ctx, err)
		}
		var err error
		if m.from, err = t.reach(ctx); err != nil {
			return unreached(err)
		}
		defer m.from.Close()
		if m.to, err = t.reachOther(ctx, args[0], to); err != nil {
			return unreached(err)
		}
		defer m.to.Close()
		if err := m.refuseLoop(); err != nil {
			return err
		}
		return t.runMirror(ctx, m, *rev)
	}
	return cmd
}

// refuseLoop returns an error if the mirror would copy its own writes without end. It recognises the source only by a common
// endpoint, because separate clusters may have the same ID.
func (m *mirror) refuseLoop() error {
	for _, to := range m.to.Endpoints() {
		if !slices.ContainsFunc(m.from.Endpoints(), func(from string) bool { return withoutScheme(from) == withoutScheme(to) }) {
			continue
		}
		m.oneCluster = true
		if strings.HasPrefix(m.name([]byte(m.prefix)), m.prefix) {
			return badArguments("the destination %s is also the source, and the copies would be copied again: set --endpoints, or a --dest-prefix outside --prefix", to)
		}
	}
	return nil
}

func withoutScheme(endpoint string) string {
	if _, address, ok := strings.Cut(endpoint, "://"); ok {
		return address
	}
	return endpoint
}

// reachOther does the same as reach for the destination.
func (t *tool) reachOther(ctx context.Context, endpoint string, d destination) (*client.Client, error) {
	other := *t
	g := &other.global
	g.endpoints, g.discoverySRV = strings.Split(endpoint, ","), ""
	g.cert, g.key, g.cacert, g.insecureTransport = d.cert, d.key, d.cacert, d.insecureTransport
	g.insecureSkipVerify = g.insecureSkipVerify && d.cacert == "" // --dest-cacert asks for verification
	g.user, g.password, g.token = d.user, d.password, ""
	c, err := other.reach(ctx)
	if err != nil && ctx.Err() == nil {
		t.log.Warn("cannot use the destination", zap.Strings("endpoints", g.endpoints))
	}
	return c, err
}

// runMirror runs the mirror until it fails or a signal arrives, and periodically prints the number of copied keys.
// A signal is an error only during the first copy.
func (t *tool) runMirror(ctx context.Context, m *mirror, rev int64) error {
	reporting, stop := context.WithCancel(ctx)
	var report sync.WaitGroup
	report.Go(func() {
		tick := time.NewTicker(mirrorReport)
		defer tick.Stop()
		for {
			select {
			case <-tick.C:
				fmt.Fprintln(t.stdout, m.copied.Load())
			case <-reporting.Done():
				return
			}
		}
	})
	defer report.Wait()
	defer stop()
	watching, end := context.WithCancelCause(ctx)
	defer end(nil)
	report.Go(func() {
		if err := m.awaitRestore(reporting); err != nil {
			end(err)
		}
	})
	defer func() {
		if m.next > 0 {
			fmt.Fprintf(t.stderr, "To continue the mirror, add --rev %d\n", m.next)
		}
	}()
	if m.next = rev; rev <= 0 {
		source := mirrors.NewSyncer(m.from, m.prefix, 0)
		if err := m.copyAll(ctx, source); err != nil {
			fmt.Fprintf(t.stderr, "The first copy is incomplete: it has ended after %d keys\n", m.copied.Load())
			return err
		}
		m.next = source.Revision() + 1
	}
	// Without progress notifications, the watch of a quiet prefix would resume at a compacted revision.
	changes := m.from.Watch(watching, m.prefix, client.WithPrefix(), client.WithRev(m.next), client.WithProgressNotify())
	err := m.follow(ctx, changes)
	if cause := context.Cause(watching); errors.Is(cause, errRestored) {
		m.next = 0 // the mirror cannot continue
		return cause
	}
	return endedBy(ctx, err)
}

// errRestored ends a mirror, because its watch would skip all changes up to the earlier revision.
var errRestored = errors.New("the revision of the source has decreased, as after a snapshot restore: empty the destination, and start the mirror without --rev")

// awaitRestore reads the revision of the source repeatedly. It returns errRestored if the revision decreases, and nil when ctx ends.
func (m *mirror) awaitRestore(ctx context.Context) error {
	for known := int64(0); ; {
		if res, err := m.from.Get(ctx, cmp.Or(m.prefix, "\x00"), client.WithCountOnly()); err == nil { // the watch reports other errors
			if res.Header.GetRevision() < known {
				return errRestored
			}
			known = res.Header.GetRevision()
		}
		select {
		case <-time.After(m.checkEvery):
		case <-ctx.Done():
			return nil
		}
	}
}

// copyAll copies the keys at one revision.
func (m *mirror) copyAll(ctx context.Context, source *mirrors.Syncer) error {
	defer m.bar.end()
	for page, err := range source.SyncBase(ctx) {
		if err != nil {
			return err
		}
		var puts []change
		for _, kv := range page.Kvs {
			puts = append(puts, m.put(kv))
		}
		if err := m.write(ctx, puts); err != nil {
			return err
		}
		m.bar.total = max(m.bar.total, page.Count) // the first page counts all keys
		m.bar.add(int64(len(page.Kvs)))
	}
	return nil
}

// follow copies changes. It writes the changes of one revision in one transaction, if
// --max-txn-ops and the size allow it.
func (m *mirror) follow(ctx context.Context, changes client.WatchChan) error {
	places := map[string]int{} // index in ops, by key
	for res := range changes {
		if err := res.Err(); err != nil {
			if errors.Is(err, errs.Compacted) {
				m.next = 0 // the mirror cannot continue
			}
			return err
		}
		if res.IsProgressNotify() {
			m.next = max(m.next, res.Header.GetRevision()+1)
			continue
		}
		clear(places)
		var ops []change
		revision := int64(0)
		for _, e := range res.Events {
			if e.Kv.ModRevision != revision {
				if err := m.write(ctx, ops); err != nil {
					return err
				}
				ops, revision, m.next = nil, e.Kv.ModRevision, e.Kv.ModRevision
				clear(places)
			}
			next := m.put(e.Kv)
			if e.Type == client.EventDelete {
				next = m.delete(e.Kv)
			}
			if at, twice := places[next.key]; twice { // a transaction has deleted and written the key
				ops[at] = next
				continue
			}
			places[next.key] = len(ops)
			ops = append(ops, next)
		}
		if err := m.write(ctx, ops); err != nil {
			return err
		}
		m.next = max(m.next, revision+1)
	}
	return errors.New("the watch has ended")
}

// name returns the name of a key at the destination.
func (m *mirror) name(key []byte) string {
	if !m.rename {
		return string(key)
	}
	return m.newPrefix + strings.TrimPrefix(string(key), m.prefix)
}

// write makes changes at the destination. It skips a key that has no name there. It may overwrite the slice.
func (m *mirror) write(ctx context.Context, changes []change) error {
	if i := slices.IndexFunc(changes, func(c change) bool { return c.key == "" }); i >= 0 {
		fmt.Fprintf(m.warnings, "Warning: skipping the key %q, which is empty without its prefix\n", m.prefix)
		changes = slices.Delete(changes, i, i+1)
	}
	if i := slices.IndexFunc(changes, func(c change) bool { return m.oneCluster && strings.HasPrefix(c.key, m.prefix) }); i >= 0 {
		return fmt.Errorf("the copy %.100q would change a key below --prefix in the source itself: choose another --dest-prefix", changes[i].key)
	}
	for len(changes) > 0 {
		var ops []client.Op
		for size := 0; len(ops) < min(len(changes), m.maxOps); {
			next := changes[len(ops)]
			if size += next.n; size > mirrorBytes && len(ops) > 0 {
				break
			}
			ops = append(ops, next.op)
		}
		op := ops[0] // a transaction around the largest put would be too large
		if len(ops) > 1 {
			op = client.OpTxn(nil, ops, nil)
		}
		if _, err := m.to.Do(ctx, op); err != nil {
			return fmt.Errorf("write to the destination, beginning with the key %.100q: %w", changes[0].key, err)
		}
		m.copied.Add(int64(len(ops)))
		changes = changes[len(ops):]
	}
	return nil
}
