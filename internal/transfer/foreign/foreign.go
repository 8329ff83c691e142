// Package foreign has Consul and etcd as stores that keys move from and to, by their HTTP APIs, and reads their snapshots.
//
// Neither can hash a range, and escaped keys (names.go) sort otherwise than theirs. So a snapshot of one is a copy of the
// whole scope in a transfer.Spool.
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
	"github.com/holdfast-db/holdfast/internal/transfer"
)

// Store is a running system.
type Store interface {
	transfer.Store
	// LeftBehind lists, for people, what the system has beside keys.
	LeftBehind(ctx context.Context) []string
	// Close stops the store's background work. It does not close the link.
	Close()
}

// Open returns the store that a link leads to. Its snapshots lie in dir.
func Open(link *transfer.Link, names Names, dir string) (Store, error) {
	switch link.System {
	case command.SystemConsul:
		return &consul{link: link, names: names, dir: dir}, nil
	case command.SystemEtcd:
		return &etcd{link: link, names: names, dir: dir}, nil
	}
	return nil, command.ErrInvalidJob.With("the system %q is not known: there are consul and etcd", link.System)
}

// highWater is the highest revision that a store has reported.
type highWater struct {
	mu       sync.Mutex
	revision uint64
}

// expect is called before a linearizable request, and the function that it returns with the revision of the response. A
// revision below one that was known before the request means that the store was restored, which the link is told.
func (h *highWater) expect(link *transfer.Link) (observe func(revision uint64)) {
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

// What both systems take in one transaction unless they are set otherwise.
const (
	txnItems = 64
	txnBytes = 256 << 10
)

// errUnconfirmedWrite is the cause of a failed write whose response has status 200, as a broken proxy may send.
var errUnconfirmedWrite = errors.New("the response to a write does not confirm each of its operations")

// rejection is the error of a transaction that was refused for what is in it; empty when a condition failed.
type rejection string

func (r rejection) Error() string { return string(r) }

// applyInTransactions writes a batch in order by txn, which writes all items or none. Those of a transaction that is
// refused are tried one by one, to learn which it was for.
func applyInTransactions(items []transfer.Item, txn func([]transfer.Item) error) (a transfer.Applied, err error) {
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
			a.Rejected = append(a.Rejected, transfer.Rejection{Index: at, Reason: string(rejected)})
		}
		at += n
	}
	return a, nil
}

// txnSize is how many of the first items go into one transaction, which may name a key once.
func txnSize(items []transfer.Item) int {
	bytes := 0
	for n, it := range items {
		bytes += len(it.Key) + len(it.Value)
		if n == txnItems || n > 0 && bytes > txnBytes || slices.ContainsFunc(items[:n], func(o transfer.Item) bool { return o.Key == it.Key }) {
			return n
		}
	}
	return len(items)
}

// leftovers gathers what has no counterpart in Holdfast, by kind.
type leftovers map[string]*leftover

type leftover struct {
	count int
	names []string // the first few
	err   error
}

const namesShown = 20

func (l leftovers) add(kind, name string) {
	if l[kind] == nil {
		l[kind] = &leftover{}
	}
	o := l[kind]
	if o.count++; name != "" && len(o.names) < namesShown {
		o.names = append(o.names, name)
	}
}

// unknown notes that a kind could not be listed, if err is an error.
func (l leftovers) unknown(kind string, err error) {
	if err != nil {
		l[kind] = &leftover{err: err}
	}
}

func (l leftovers) lines() (lines []string) {
	for _, kind := range slices.Sorted(maps.Keys(l)) {
		o := l[kind]
		line := fmt.Sprintf("%s stay behind: %d", kind, o.count)
		switch {
		case o.err != nil:
			line = fmt.Sprintf("%s stay behind, and cannot be listed: %v", kind, o.err)
		case len(o.names) == o.count:
			line += " (" + strings.Join(o.names, ", ") + ")"
		case len(o.names) > 0:
			line += " (" + strings.Join(o.names, ", ") + ", ...)"
		}
		lines = append(lines, line)
	}
	return lines
}
