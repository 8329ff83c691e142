package workload

import (
	"bytes"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/holdfast-db/holdfast/cluster-tests/history"
)

// RecoveryKind is a way to return a cluster to an earlier state.
type RecoveryKind string

// The kinds of recovery.
const (
	Restore   RecoveryKind = "restore"
	Undo      RecoveryKind = "undo"
	Promotion RecoveryKind = "promotion"
)

// StoredKey is a key with its TTL. The zero value stands for a key that does not exist.
type StoredKey struct {
	Entry
	TTL string
}

func (k StoredKey) sameValue(o StoredKey) bool {
	return k.Key == o.Key && bytes.Equal(k.Value, o.Value) && k.Flags == o.Flags && k.TTL == o.TTL
}

func (k StoredKey) same(o StoredKey) bool { return k.equal(o.Entry) && k.TTL == o.TTL }

// State holds all keys of one revision.
type State map[string]StoredKey

// Recovery is the Op.Out of a restore, an undo or a promotion.
type Recovery struct {
	Kind RecoveryKind
	// At revision At, the cluster returned to revision To. At is 0 if the request had no effect.
	// Acknowledged is the revision in the response, or 0 if there was none.
	To, At, Acknowledged uint64
	// Earlier and After are the states at To and At. Before is the state just before an undo.
	Earlier, Before, After State
	// Meanwhile lists the keys that changed between revision Planned and an undo.
	Planned   uint64
	Meanwhile []string
	// Log holds the changes of Feeds up to shortly before the request, because a restore discards them.
	Log Log
	// Disturbed is set if a fault was injected during the request.
	Disturbed bool

	op history.Op // set by newTimeline
}

func (r Recovery) String() string { return fmt.Sprintf("%s to revision %d at %d", r.Kind, r.To, r.At) }

// keys returns the names of the keys under a prefix in any of the recorded states.
func (r *Recovery) keys(prefix string) []string {
	all := State{}
	for _, s := range []State{r.Earlier, r.Before, r.After} {
		maps.Copy(all, s)
	}
	return slices.DeleteFunc(slices.Sorted(maps.Keys(all)), func(key string) bool { return !strings.HasPrefix(key, prefix) })
}

// replaces reports whether the recovery has determined the state of a key.
func (r *Recovery) replaces(key string) bool {
	return r.Kind != Undo || !r.After[key].same(r.Before[key])
}

// Crossed reports whether the recovery took effect while a lock was held, and replaced a counter, a key
// with a TTL and a key of Feeds.
func (r *Recovery) Crossed() bool {
	for _, prefix := range []string{"expiry/", "increments/", "feeds/"} {
		if !slices.ContainsFunc(r.keys(prefix), r.replaces) {
			return false
		}
	}
	return slices.ContainsFunc(queuedLocks, func(key string) bool { return r.After[key].Session != "" })
}

// allows reports whether the recovery has left a key as it should.
func (r *Recovery) allows(key string) bool {
	want, before, got := r.Earlier[key], r.Before[key], r.After[key]
	switch {
	case r.Kind == Promotion:
		return got.same(want)
	case r.Kind == Restore && got.Session != "":
		return true // a locked key is kept, and Queues checks its holder
	case before.Session != "":
		return got.same(before)
	case slices.Contains(r.Meanwhile, key) && got.same(before):
		return true
	case want.Session != "" && (got.Key == "" || (r.Kind == Undo && got.same(before))):
		return true // the value may have ended with its session, and Queues checks those that must
	case r.Kind == Undo:
		return got.sameValue(want) && got.Session == ""
	}
	want.Session = ""
	return got.same(want)
}

// Check implements Workload.
func (*Recoveries) Check(ops []history.Op) (found []Anomaly) {
	for _, o := range ops {
		if r, _ := o.Out.(Recovery); r.Acknowledged != 0 && r.Acknowledged != r.At {
			found = append(found, anomaly("acknowledged but not so", fmt.Sprintf("the response has revision %d", r.Acknowledged), o))
		}
	}
	for _, r := range newTimeline(ops) {
		for _, key := range r.keys("") {
			if !r.allows(key) {
				found = append(found, anomaly("wrong state", fmt.Sprintf("%s was %+v, and became %+v", key, r.Earlier[key], r.After[key]), r.op))
			}
		}
	}
	return found
}

// timeline lists the recoveries that took effect, in order. No recovery reuses a revision, so the revision
// of a response shows exactly which recoveries preceded it.
type timeline []*Recovery

func newTimeline(ops []history.Op) (t timeline) {
	for _, o := range ops {
		if r, _ := o.Out.(Recovery); r.At > 0 {
			r.op = o
			t = append(t, &r)
		}
	}
	return t
}

// lostBy returns the promotion that lost a revision, or nil.
func (t timeline) lostBy(revision uint64) *Recovery {
	for _, r := range t {
		if r.Kind == Promotion && r.To < revision && revision < r.At {
			return r
		}
	}
	return nil
}

// restoring returns the restore that was under way when the request o took effect at a revision, or nil.
func (t timeline) restoring(o history.Op, revision uint64) *Recovery {
	for _, r := range t {
		if r.Kind == Restore && !o.Before(r.op) && revision < r.At {
			return r
		}
	}
	return nil
}

// around returns the last recovery that replaced a key up to a revision, and the next one. Either may be nil.
func (t timeline) around(key string, revision uint64) (previous, next *Recovery) {
	for _, r := range t {
		switch {
		case !r.replaces(key):
		case r.At > revision:
			return previous, r
		default:
			previous = r
		}
	}
	return previous, nil
}
