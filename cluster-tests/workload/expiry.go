package workload

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/holdfast-db/holdfast/cluster-tests/history"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// Expiry is a workload in which clients write keys with a TTL, renew them for a while, abandon them,
// and list them in every read mode. Each key is written only once, so a key that is gone stays gone.
//
// It checks that:
//
//   - No key is gone before its TTL has passed since the call of any acknowledged write or renewal.
//   - A renewal does not change the key's ModifyIndex.
//   - All keys are gone in the end, at every node.
type Expiry struct{}

// ExpiringKey is the input of a "put" or "renew" operation. A put returns its revision, and a renewal
// returns whether the key still existed. Clients renew a key only after its put was acknowledged.
type ExpiringKey struct {
	Key string
	TTL time.Duration
}

// ExpiryListing is the Op.Out of a "read" or a "last read".
type ExpiryListing struct {
	Revision uint64
	// Modified holds the ModifyIndex of each key that exists at Revision.
	Modified map[string]uint64
}

const (
	longestTTL = 3 * time.Second
	// lateExpiry is how long a key may outlive its time in a healthy cluster. It leaves room for a busy machine.
	lateExpiry = 15 * time.Second
	// reconnectTime is how long the keys from before a promotion, or another jump of the revision, live after it.
	reconnectTime = 30 * time.Second
)

// NewExpiry returns a new Expiry workload.
func NewExpiry() *Expiry { return &Expiry{} }

// Name implements Workload.
func (*Expiry) Name() string { return "expiry" }

// Setup implements Workload.
func (*Expiry) Setup(context.Context, *Env) error { return nil }

// Clients implements Workload.
func (w *Expiry) Clients(ctx context.Context, e *Env) {
	e.each(max(2, e.Clients/2), func(id int) {
		r := e.Rand(w.Name(), id)
		var own ExpiringKey // the key that the client renews, if any
		e.loopSlowly(ctx, r, func(n *Node, seq int) {
			switch choice := r.IntN(8); {
			case choice < 4:
				w.read(ctx, e, n, id, "read", readModes[r.IntN(len(readModes))])
			case choice < 7 && own.Key != "":
				w.renew(ctx, e, n, id, own, r.IntN(2) == 0)
			default:
				k := ExpiringKey{fmt.Sprintf("expiry/%d.%d", id, seq), time.Second + time.Duration(r.Int64N(int64(longestTTL-time.Second)))}
				if w.put(ctx, e, n, id, k) == history.Decided {
					own = k
				}
			}
		})
	})
}

func (w *Expiry) put(ctx context.Context, e *Env, n *Node, client int, k ExpiringKey) history.Outcome {
	p := e.History.Call(history.Op{Workload: w.Name(), Client: client, Node: n.Name, Name: "put", In: k})
	a, err := n.Do(ctx, http.MethodPut, Key(k.Key)+"?ttl="+k.TTL.String(), nil)
	return recordOutcome(p, a, err, func(a Response) (any, error) {
		if !a.True() {
			return nil, fmt.Errorf("a plain put returned %.100q", a.Body)
		}
		return a.Index()
	})
}

func (w *Expiry) renew(ctx context.Context, e *Env, n *Node, client int, k ExpiringKey, inTxn bool) {
	path, body, gone := Key(k.Key)+"?renew", []byte(nil), http.StatusNotFound
	if inTxn {
		path, body, gone = "/v1/txn", txnBody(txnOp{Verb: "renew", Key: k.Key}), http.StatusConflict
	}
	p := e.History.Call(history.Op{Workload: w.Name(), Client: client, Node: n.Name, Name: "renew", In: k})
	a, err := n.Do(ctx, http.MethodPut, path, body)
	recordOutcome(p, a, err, func(a Response) (any, error) { return a.Status != gone, nil }, gone)
}

func (w *Expiry) read(ctx context.Context, e *Env, n *Node, client int, name, mode string) history.Outcome {
	p := e.History.Call(history.Op{Workload: w.Name(), Client: client, Node: n.Name, Name: name, In: mode})
	a, err := n.Do(ctx, http.MethodGet, Key("expiry/")+"?recurse&"+mode, nil)
	return recordOutcome(p, a, err, func(a Response) (any, error) {
		entries, malformed := a.Entries()
		revision, err := a.Applied()
		got := ExpiryListing{revision, map[string]uint64{}}
		for _, entry := range entries {
			got.Modified[entry.Key] = entry.ModifyIndex
		}
		return got, errors.Join(malformed, err)
	}, http.StatusNotFound)
}

// Finish implements Workload. It gives the keys time to expire, and then lists them at every node.
func (w *Expiry) Finish(ctx context.Context, e *Env) error {
	began, ops := e.History.Now(), e.History.Ops(w.Name())
	for deadline := began + longestTTL + lateExpiry; e.History.Now() < deadline; {
		left, revision, err := e.Nodes[0].list(ctx, "expiry/", consistent)
		if (err == nil && len(left) == 0) || !retry.Sleep(ctx, slowPace) {
			break
		}
		if err == nil && !slices.ContainsFunc(left, func(k Entry) bool { return !jumped(k.ModifyIndex, revision) }) {
			deadline = max(deadline, reconnectBegan(ops, e.History.Faults(), revision, began)+reconnectTime+lateExpiry)
		}
	}
	for i, n := range e.Nodes {
		if err := lastRead(ctx, n, func() history.Outcome { return w.read(ctx, e, n, e.Clients+i, "last read", consistent) }); err != nil {
			return err
		}
	}
	return nil
}

// jumped reports whether a jump lies between two revisions. No test makes that many writes.
func jumped(from, to uint64) bool { return to >= from+command.MinJump }

// reconnectBegan returns the time from which reconnectTime counts for the last jump before revision. That is
// the first read after the jump, or else now. A later fault postpones it, because it may stop cluster time.
func reconnectBegan(ops []history.Op, faults []history.Fault, revision uint64, now time.Duration) time.Duration {
	at := now
	for _, o := range ops {
		if got, ok := o.Out.(ExpiryListing); ok && !jumped(got.Revision, revision) {
			at = min(at, o.Return)
		}
	}
	for _, f := range faults {
		at = max(at, f.To)
	}
	return at
}

// lifetime records how long a key must exist, according to its acknowledged writes.
type lifetime struct {
	ExpiringKey
	revision uint64     // of the put
	last     history.Op // the put or the successful renewal that was called last
}

// lifetimes returns the keys whose put was acknowledged, in the order of the puts and by name.
func lifetimes(ops []history.Op) (all []*lifetime, byKey map[string]*lifetime) {
	byKey = map[string]*lifetime{}
	for _, o := range ops {
		k, _ := o.In.(ExpiringKey)
		if revision, ok := o.Out.(uint64); ok {
			byKey[k.Key] = &lifetime{k, revision, o}
			all = append(all, byKey[k.Key])
		} else if renewed, _ := o.Out.(bool); renewed {
			byKey[k.Key].last = o
		}
	}
	return all, byKey
}

// Check implements Workload.
func (*Expiry) Check(ops []history.Op) []Anomaly {
	found := broken(ops)
	all, byKey := lifetimes(ops)
	// A key never returns, so the last renewal counts even if it was called after o.
	missedBy := func(o history.Op, k *lifetime) {
		if early := k.last.Call + k.TTL - o.Return; early > 0 {
			found = append(found, anomaly("expired early", fmt.Sprintf("%s was gone %v before its time", k.Key, early), k.last, o))
		}
	}
	for _, o := range ops {
		switch got := o.Out.(type) {
		case bool:
			if !got {
				missedBy(o, byKey[o.In.(ExpiringKey).Key])
			}
		case ExpiryListing:
			for _, k := range all {
				if modified, exists := got.Modified[k.Key]; !exists && got.Revision >= k.revision {
					missedBy(o, k)
				} else if exists && modified != k.revision {
					found = append(found, anomaly("modified", fmt.Sprintf("%s was written only at %d", k.Key, k.revision), k.last, o))
				}
			}
			if o.Name == "last read" && len(got.Modified) > 0 {
				found = append(found, anomaly("never expired", "keys remain long after their last renewal", o))
			}
		}
	}
	return found
}
