// Package foreign implements remotecopy.Store for Consul and etcd through their HTTP APIs, and reads
// their snapshot files.
//
// Neither system can hash a range of keys, and escaped keys (names.go) sort differently from the
// originals. A remotecopy.Snapshot of such a store is therefore a copy of the whole scope in a
// remotecopy.Spool.
package foreign

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/copying/remotecopy"
)

// Store is a remotecopy.Store for a running Consul or etcd cluster.
type Store interface {
	remotecopy.Store
	// LeftBehind returns human-readable descriptions of the data other than keys, such as services
	// or users, which a transfer does not copy.
	LeftBehind(ctx context.Context) []string
	// Close stops the store's background work. It does not close the link.
	Close()
}

// Open returns the Store for the system at the other end of link. Its snapshots are spooled in dir.
func Open(link *remotecopy.Link, names Names, dir string) (Store, error) {
	switch link.System {
	case command.SystemConsul:
		return &consul{link: link, names: names, dir: dir}, nil
	case command.SystemEtcd:
		return &etcd{link: link, names: names, dir: dir}, nil
	}
	return nil, command.ErrInvalidJob.With("unknown system %q: use consul or etcd", link.System)
}

// highWater tracks the highest revision that a store has reported.
type highWater struct {
	mu       sync.Mutex
	revision uint64
}

// expect detects a store that was restored from a backup. Call it before a linearizable request,
// and then pass the revision of the response to the returned function. If that revision is lower
// than a revision seen before the request, the store was restored, and the function calls
// link.Interrupt.
func (h *highWater) expect(link *remotecopy.Link) (observe func(revision uint64)) {
	h.mu.Lock()
	defer h.mu.Unlock()
	known := h.revision
	return func(revision uint64) {
		h.mu.Lock()
		defer h.mu.Unlock()
		if revision < known {
			link.Interrupt()
			h.revision = revision
		}
		h.revision = max(h.revision, revision)
	}
}

// These transaction limits are within the default limits of both Consul and etcd.
const (
	txnItems = 64
	txnBytes = 256 << 10
)

// errUnconfirmedWrite is the cause of a failed write whose response has status 200, as a broken proxy may send.
var errUnconfirmedWrite = errors.New("the response to a write does not confirm each of its operations")

// rejection is the error for a transaction that the store rejected because of its contents. It is
// empty if a condition failed.
type rejection string

func (r rejection) Error() string { return string(r) }

// applyInTransactions writes items in order by calling txn, which must write either all of its
// items or none. If a transaction is rejected, its items are retried one by one to find those that
// caused the rejection.
func applyInTransactions(items []remotecopy.Item, txn func([]remotecopy.Item) error) (a remotecopy.Applied, err error) {
	for at, singly := 0, 0; at < len(items); {
		n := 1
		if at >= singly {
			n = txnSize(items[at:])
		}
		var rejected rejection
		switch err := txn(items[at : at+n]); {
		case err == nil:
		case !errors.As(err, &rejected):
			return a, err
		case n > 1:
			singly = at + n
			continue
		default:
			a.Rejected = append(a.Rejected, remotecopy.Rejection{Index: at, Reason: string(rejected)})
		}
		at += n
	}
	return a, nil
}

// txnSize returns how many leading items fit into one transaction. A transaction may contain each
// key only once.
func txnSize(items []remotecopy.Item) int {
	bytes := 0
	for n, it := range items {
		bytes += len(it.Key) + len(it.Value)
		if n == txnItems || (n > 0 && bytes > txnBytes) || slices.ContainsFunc(items[:n], func(o remotecopy.Item) bool { return o.Key == it.Key }) {
			return n
		}
	}
	return len(items)
}

// leftovers collects the objects that a transfer does not copy, grouped by kind.
type leftovers map[string]*leftover

type leftover struct {
	count int
	names []string // the first namesShown names
	err   error
}

const namesShown = 20

func (l leftovers) add(kind, name string) {
	if l[kind] == nil {
		l[kind] = &leftover{}
	}
	o := l[kind]
	o.count++
	if name != "" && len(o.names) < namesShown {
		o.names = append(o.names, name)
	}
}

// unknown records that objects of a kind could not be listed. It does nothing if err is nil.
func (l leftovers) unknown(kind string, err error) {
	if err != nil {
		l[kind] = &leftover{err: err}
	}
}

func (l leftovers) lines() (lines []string) {
	for _, kind := range slices.Sorted(maps.Keys(l)) {
		o := l[kind]
		line := fmt.Sprintf("%s are not copied: %d", kind, o.count)
		switch {
		case o.err != nil:
			line = fmt.Sprintf("%s are not copied, and cannot be listed: %v", kind, o.err)
		case len(o.names) == o.count:
			line += " (" + strings.Join(o.names, ", ") + ")"
		case len(o.names) > 0:
			line += " (" + strings.Join(o.names, ", ") + ", ...)"
		}
		lines = append(lines, line)
	}
	return lines
}
