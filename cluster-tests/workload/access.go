package workload

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"time"

	"github.com/holdfast-db/holdfast/cluster-tests/history"
)

// ReadMode is the consistency mode of a read.
type ReadMode string

// The read modes. docs/concepts/consistency.md describes their guarantees.
const (
	Consistent ReadMode = "consistent"
	// Default is a read without a mode parameter, sent to a voter.
	Default ReadMode = "default"
	Stale   ReadMode = "stale"
	// LearnerDefault is a read without a mode parameter, sent to a learner, which treats it as
	// stale.
	LearnerDefault ReadMode = "default at a learner"
)

// local reports whether a node serves reads in this mode from its local state, without contacting
// the leader.
func (m ReadMode) local() bool { return m == Stale || m == LearnerDefault }

// Read is the Op.In of a "read" of one key.
type Read struct {
	Key  string
	Mode ReadMode
	// MaxStale is the requested limit on staleness, or 0 for none.
	MaxStale time.Duration
	// MinIndex is the lowest revision from which the read may be served, or 0 for any.
	MinIndex uint64
	// Crowded marks a read from a burst that is too large for the linearizability checker. Such a
	// read is checked only against the revision and staleness in its response.
	Crowded bool
}

// Seen is the Op.Out of a read.
type Seen struct {
	// Found reports whether the key existed. If so, Value and Revision describe it.
	Found    bool
	Value    string
	Revision uint64
	// Applied is the revision of the state from which the read was served.
	Applied        uint64
	Staleness      time.Duration
	StalenessKnown bool
}

// Write is the Op.In of a "put", "cas" or "delete". Every value is written only once per history,
// so the value that a read returns identifies the write.
type Write struct {
	Key, Value string
	// Index is the revision that "cas" requires the key to have. Zero requires the key to be
	// absent.
	Index uint64
}

// Written is the Op.Out of a write.
type Written struct {
	// OK reports whether the write was applied. Revision is the revision that it created or, if it
	// was not applied, the revision at which its condition failed.
	OK       bool
	Revision uint64
}

// write sends one write and records it. The write is always valid, so a 4xx response is recorded as
// a violation of the API.
func (e *Env) write(ctx context.Context, workload string, client int, n *Node, name string, w Write) (history.Outcome, Written) {
	p := e.History.Call(history.Op{Workload: workload, Client: client, Node: n.Name, Name: name, In: w})
	method, path, body := http.MethodPut, Key(w.Key), []byte(w.Value)
	switch name {
	case "cas":
		path += fmt.Sprintf("?cas=%d", w.Index)
	case "delete":
		method, body = http.MethodDelete, nil
	}
	a, err := n.Do(ctx, method, path, body)
	if err == nil && a.Status != http.StatusOK && a.Status < 500 {
		p.Decided(Broken{fmt.Sprintf("refused with %d: %.200s", a.Status, a.Body)})
		return history.Unknown, Written{}
	}
	var got Written
	outcome := recordOutcome(p, a, err, func(a Response) (_ any, err error) {
		got.OK = a.True()
		if got.Revision, err = a.Index(); err == nil && got.Revision == 0 {
			err = fmt.Errorf("revision 0")
		}
		if name == "put" && !got.OK {
			err = fmt.Errorf("a plain put answered %.100q", a.Body)
		}
		return got, err
	})
	return outcome, got
}

// read sends one read and records it. A failed read is recorded as refused, because it has no
// effect. ok reports whether the read returned a valid result.
func (e *Env) read(ctx context.Context, workload string, client int, n *Node, r Read) (seen Seen, ok bool) {
	p := e.History.Call(history.Op{Workload: workload, Client: client, Node: n.Name, Name: "read", In: r})
	query := url.Values{}
	switch {
	case r.MaxStale > 0:
		query.Set("max_stale", r.MaxStale.String())
	case r.Mode == Consistent || r.Mode == Stale:
		query.Set(string(r.Mode), "")
	}
	if r.MinIndex > 0 {
		query.Set("min_index", fmt.Sprint(r.MinIndex))
		query.Set("wait", minIndexWait.String())
	}
	a, err := n.Do(ctx, http.MethodGet, Key(r.Key)+"?"+query.Encode(), nil)
	switch {
	case err != nil:
		p.Refused(err.Error())
		return Seen{}, false
	case a.Status != http.StatusOK && a.Status != http.StatusNotFound:
		p.Refused(fmt.Sprintf("%d %.200s", a.Status, a.Body))
		return Seen{}, false
	}
	if seen, err = a.seen(n, r); err != nil {
		p.Decided(Broken{err.Error()})
		return Seen{}, false
	}
	p.Decided(seen)
	return seen, true
}

// minIndexWait is how long a read with MinIndex waits for the node to reach that revision.
const minIndexWait = 2 * time.Second

// seen parses and validates the response to a read of one key.
func (a Response) seen(n *Node, r Read) (s Seen, err error) {
	if by := a.Header.Get("X-Holdfast-Node"); by != n.Name {
		return s, fmt.Errorf("%s was asked, %q answered", n, by)
	}
	if s.Applied, err = a.Applied(); err != nil {
		return s, err
	}
	if s.Staleness, s.StalenessKnown, err = a.Staleness(); err != nil {
		return s, err
	}
	// The staleness header is rounded up to whole milliseconds.
	if r.MaxStale > 0 && (!s.StalenessKnown || s.Staleness > r.MaxStale+time.Millisecond) {
		return s, fmt.Errorf("it was to be at most %v old, and says that it is %v (known: %v)", r.MaxStale, s.Staleness, s.StalenessKnown)
	}
	entries, err := a.Entries()
	if err != nil || (len(entries) == 0 && a.Status == http.StatusNotFound) {
		return s, err
	}
	if len(entries) != 1 || entries[0].Key != r.Key || entries[0].CreateIndex == 0 || entries[0].CreateIndex > entries[0].ModifyIndex {
		return s, fmt.Errorf("read of %s answered %+v", r.Key, entries)
	}
	s.Found, s.Value, s.Revision = true, string(entries[0].Value), entries[0].ModifyIndex
	return s, nil
}

// kind is the type of an access.
type kind uint8

const (
	putOp kind = iota
	casOp
	deleteOp
	readOp
)

// access is a read or write of one key, in the form that the checkers use.
type access struct {
	history.Op
	kind kind
	key  string
	// These fields are set for a successful read.
	read Read
	seen Seen
	// These fields are set for a write. If its outcome is unknown, written.Revision is the revision
	// at which a read saw its value, or 0 if no read did.
	write   Write
	written Written
}

// accesses returns the successful reads and all writes in ops. A write with a malformed response is
// treated as having an unknown outcome.
func accesses(ops []history.Op) []access {
	var all []access
	seen := map[string]uint64{} // revision by key and value
	for _, o := range ops {
		a := access{Op: o}
		switch in := o.In.(type) {
		case Read:
			var ok bool
			if a.seen, ok = o.Out.(Seen); !ok {
				continue
			}
			a.kind, a.key, a.read = readOp, in.Key, in
			if a.seen.Found {
				seen[a.key+"\x00"+a.seen.Value] = a.seen.Revision
			}
		case Write:
			a.kind, a.key, a.write = map[string]kind{"put": putOp, "cas": casOp, "delete": deleteOp}[o.Name], in.Key, in
			var ok bool
			if a.written, ok = o.Out.(Written); !ok && o.Outcome == history.Decided {
				a.Outcome, a.Return = history.Unknown, history.Never
			}
		default:
			continue
		}
		all = append(all, a)
	}
	for i, a := range all {
		if a.Outcome == history.Unknown && a.kind != deleteOp {
			all[i].written.Revision = seen[a.key+"\x00"+a.write.Value]
		}
	}
	return all
}

// changed reports whether the access is a write that certainly took effect.
func (a access) changed() bool {
	return a.kind != readOp && a.Outcome == history.Decided && a.written.OK
}
