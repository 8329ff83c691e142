package workload

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"sort"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/cluster-tests/history"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// The cluster's list of changes under a prefix, called the log here, gives the order in which all
// writes were applied. Workloads that need this order fetch the log from every node at the end.
// Their checkers compare it with the responses that clients got, and then check their guarantees
// against it.

// Change is one entry in a list of changes. KV is the key after the change; for a delete it has
// only the name and index. Prev is the key's previous version, if the key existed.
type Change struct {
	Index uint64
	Op    string
	KV    Entry
	Prev  struct{ ModifyIndex uint64 }
}

// Page is one response of the changes endpoint.
type Page struct {
	Changes []Change
	// Index is the index of the response. If more changes follow, it is the index at which the page
	// ends.
	Index uint64
	// Next is the index at which the next page starts.
	Next uint64
	// Oldest is the oldest available index if the requested start has been compacted, and otherwise
	// 0. If it is set, the other fields are empty.
	Oldest uint64
}

// changesPath returns the URL path that lists the changes under a prefix, starting at an index.
// more holds further query parameters.
func changesPath(prefix string, from uint64, more string) string {
	return fmt.Sprintf("/v1/changes/%s?from=%d&%s", prefix, from, more)
}

// page parses a response of the changes endpoint. It returns an error if the status is neither 200
// nor 410, or if the response is malformed.
func (a Response) page() (p Page, err error) {
	switch a.Status {
	case http.StatusGone:
		if p.Oldest, err = a.number("X-Holdfast-Oldest"); err == nil && p.Oldest == 0 {
			err = errors.New("history is said to go back to 0, and not far enough")
		}
		return p, err
	case http.StatusOK:
	default:
		return p, fmt.Errorf("status %d %.200q", a.Status, a.Body)
	}
	if err = json.Unmarshal(a.Body, &p.Changes); err != nil {
		return p, err
	}
	if p.Index, err = a.Index(); err != nil {
		return p, err
	}
	p.Next, err = a.number("X-Holdfast-Next")
	return p, err
}

// changes fetches one page of changes from the node.
func (n *Node) changes(ctx context.Context, prefix string, from uint64, more string) (p Page, err error) {
	a, err := n.Do(ctx, http.MethodGet, changesPath(prefix, from, more), nil)
	if err == nil {
		p, err = a.page()
	}
	if p.Oldest == from && bytes.Contains(a.Body, []byte("a snapshot was restored")) {
		p.Oldest++ // the revision of a restore can be read, but has no list of changes
	}
	if err == nil && p.Oldest > 0 && p.Oldest <= from {
		err = fmt.Errorf("history goes back to %d: %.200q", p.Oldest, a.Body)
	}
	if err != nil {
		return p, fmt.Errorf("changes from %d at %s: %w", from, n, err)
	}
	return p, nil
}

// Log is one node's complete list of changes under a prefix.
type Log struct {
	// From and To are the first and last index that the log covers. From is above 1 if older
	// history has been compacted.
	From, To uint64
	// Sum is a hash of all the changes.
	Sum string
	// Changes is omitted if Sum equals that of the first node's log.
	Changes []Change
}

func (l Log) String() string {
	return fmt.Sprintf("changes of indexes %d to %d with sum %.8s", l.From, l.To, l.Sum)
}

// readAllLogs fetches the log of a workload's keys from every node, and records each as a request
// named "log".
func (e *Env) readAllLogs(ctx context.Context, workload string) error {
	var first Log
	for i, n := range e.Nodes {
		p := e.History.Call(history.Op{Workload: workload, Client: finalClient, Node: n.Name, Name: "log"})
		l, err := readLog(ctx, n, workload+"/", first.To)
		if err != nil {
			p.Unknown(err.Error())
			return err
		}
		if i == 0 {
			first = l
		} else if l.Sum == first.Sum {
			l.Changes = nil
		}
		p.Decided(l)
	}
	return nil
}

// finalClient is the client ID for the requests that Finish methods make.
const finalClient = 1_000_000

// readLog fetches a node's whole log under a prefix, up to the given index. An index of 0 means the
// newest index.
func readLog(ctx context.Context, n *Node, prefix string, to uint64) (Log, error) {
	l := Log{From: 1, To: to}
	more := consistent
	if to > 0 {
		more += fmt.Sprintf("&to=%d", to)
	}
	for next, attempt := l.From, 0; ; {
		page, err := n.changes(ctx, prefix, next, more)
		if err != nil {
			if attempt++; attempt > 50 || ctx.Err() != nil {
				return l, err
			}
			retry.Sleep(ctx, 100*time.Millisecond)
			continue
		}
		if page.Oldest > 0 {
			l.From, next, l.Changes = page.Oldest, page.Oldest, nil
			continue
		}
		l.Changes = append(l.Changes, page.Changes...)
		next = page.Next
		if len(page.Changes) == 0 || (to > 0 && next > to) {
			l.To = max(page.Index, to)
			break
		}
	}
	sum := sha256.New()
	for _, c := range l.Changes {
		fmt.Fprintf(sum, "%+v\n", c)
	}
	l.Sum = fmt.Sprintf("%x", sum.Sum(nil))
	return l, nil
}

// agreedLog returns the first log recorded in ops, and an anomaly for each node whose log differs
// from it. ok is false if no log has been recorded yet.
func agreedLog(ops []history.Op) (l Log, ok bool, found []Anomaly) {
	var first history.Op
	for _, o := range ops {
		told, ok := o.Out.(Log)
		switch {
		case !ok:
		case l.Sum == "":
			l, first = told, o
		case told.From == l.From && told.Sum != l.Sum:
			found = append(found, anomaly("nodes differ", "two nodes tell different changes: "+firstDifference(l.Changes, told.Changes), first, o))
		}
	}
	return l, l.Sum != "", found
}

// whole reports whether the log goes back to the creation of the cluster.
func (l Log) whole() bool { return l.From <= 1 }

// indexes calls yield with the changes of each index.
func (l Log) indexes(yield func([]Change) bool) {
	for rest := l.Changes; len(rest) > 0; {
		n := 1
		for n < len(rest) && rest[n].Index == rest[0].Index {
			n++
		}
		if !yield(rest[:n]) {
			return
		}
		rest = rest[n:]
	}
}

func firstDifference(a, b []Change) string {
	for i := range min(len(a), len(b)) {
		if x, y := fmt.Sprintf("%+v", a[i]), fmt.Sprintf("%+v", b[i]); x != y {
			return fmt.Sprintf("%s, and %s", x, y)
		}
	}
	return fmt.Sprintf("%d of them, and %d", len(a), len(b))
}

// Edit is a write or delete of one key, or a delete of all keys under a prefix.
type Edit struct {
	Target, Value string // Value is unique to this edit, and empty for a delete
	Delete        bool
}

// last is the value of the final writes. Unlike other values, it may be written several times,
// because those writes are retried.
const last = "last"

// edit applies and records one edit, or several in one transaction.
func (e *Env) edit(ctx context.Context, n *Node, workload string, client int, edits ...Edit) history.Outcome {
	p := e.History.Call(history.Op{Workload: workload, Client: client, Node: n.Name, Name: "edit", In: edits})
	method, path, body := http.MethodPut, "/v1/txn", []byte(nil)
	switch edit := edits[0]; {
	case len(edits) > 1:
		var ops []txnOp
		for _, edit := range edits {
			op := txnOp{Verb: "set", Key: edit.Target, Value: []byte(edit.Value)}
			if edit.Delete {
				op = txnOp{Verb: "delete", Key: edit.Target}
			}
			ops = append(ops, op)
		}
		body = txnBody(ops...)
	case edit.Delete && strings.HasSuffix(edit.Target, "/"):
		method, path = http.MethodDelete, Key(edit.Target)+"?recurse"
	case edit.Delete:
		method, path = http.MethodDelete, Key(edit.Target)
	default:
		path, body = Key(edit.Target), []byte(edit.Value)
	}
	a, err := n.Do(ctx, method, path, body)
	return recordOutcome(p, a, err, func(a Response) (any, error) {
		if len(edits) == 1 && !a.True() {
			return nil, fmt.Errorf("an unconditional write answered %.100q", a.Body)
		}
		return a.Index()
	})
}

// editUntilDone retries an edit at one node after another until it is acknowledged.
func (e *Env) editUntilDone(ctx context.Context, workload string, edit Edit) error {
	for i := range 50 {
		if e.edit(ctx, e.Nodes[i%len(e.Nodes)], workload, finalClient, edit) == history.Decided {
			return nil
		}
		retry.Sleep(ctx, 100*time.Millisecond)
	}
	return fmt.Errorf("%+v is not acknowledged by anybody", edit)
}

// keyHistory indexes a log by key, to look up the state at any index that the log covers.
type keyHistory struct {
	Log
	names []string // all keys, sorted
	keys  map[string][]Change
}

func newKeyHistory(l Log) *keyHistory {
	p := &keyHistory{Log: l, keys: map[string][]Change{}}
	for _, c := range l.Changes {
		p.keys[c.KV.Key] = append(p.keys[c.KV.Key], c)
	}
	for key := range p.keys {
		p.names = append(p.names, key)
	}
	slices.Sort(p.names)
	return p
}

// under calls fn for each key that target selects. A target that ends with a slash is a prefix.
func (p *keyHistory) under(target string, fn func(key string, changes []Change)) {
	if !strings.HasSuffix(target, "/") {
		fn(target, p.keys[target])
		return
	}
	i, _ := slices.BinarySearch(p.names, target)
	for ; i < len(p.names) && strings.HasPrefix(p.names[i], target); i++ {
		fn(p.names[i], p.keys[p.names[i]])
	}
}

// upTo returns the changes at or before an index.
func upTo(changes []Change, index uint64) []Change {
	return changes[:sort.Search(len(changes), func(i int) bool { return changes[i].Index > index })]
}

// next returns the first index after the given one at which the target changed, or 0 if there is
// none.
func (p *keyHistory) next(target string, index uint64) (first uint64) {
	p.under(target, func(_ string, changes []Change) {
		if rest := changes[len(upTo(changes, index)):]; len(rest) > 0 && (first == 0 || rest[0].Index < first) {
			first = rest[0].Index
		}
	})
	return first
}

// differs compares entries with the state that the log shows for a key or prefix at the given
// index. It describes a difference, or returns "" if there is none. It also returns the index of
// the last change to that key or prefix, up to and including the given index.
func (p *keyHistory) differs(target string, at uint64, entries []Entry) (last uint64, what string) {
	got := map[string]Entry{}
	for _, e := range entries {
		got[e.Key] = e
	}
	p.under(target, func(key string, changes []Change) {
		changes = upTo(changes, at)
		e, ok := got[key]
		if len(changes) == 0 {
			return
		}
		delete(got, key)
		newest := changes[len(changes)-1]
		last = max(last, newest.Index)
		switch there := newest.Op != "delete"; {
		case !there && ok:
			what = fmt.Sprintf("%s was deleted at %d", key, newest.Index)
		case there && !ok:
			what = fmt.Sprintf("%s is missing, which was written at %d", key, newest.Index)
		case there && !e.equal(newest.KV):
			what = fmt.Sprintf("at %d there was %+v", at, newest.KV)
		}
	})
	if what == "" && len(got) > 0 && p.whole() {
		what = fmt.Sprintf("at %d there was not yet: %+v", at, got)
	}
	return last, what
}

// checkWriters checks the responses to all edits against the log. p is nil if no log has been
// recorded yet.
func checkWriters(ops []history.Op) (p *keyHistory, found []Anomaly) {
	l, ok, found := agreedLog(ops)
	found = append(found, broken(ops)...)
	if !ok {
		return nil, found
	}
	p = newKeyHistory(l)
	return p, append(found, p.edits(ops)...)
}

// edits checks that the log contains every acknowledged edit exactly once, and no rejected or
// invented ones.
func (p *keyHistory) edits(ops []history.Op) (found []Anomaly) {
	made := map[string]history.Op{}
	var deletes []history.Op
	for _, o := range ops {
		edits, _ := o.In.([]Edit)
		for _, edit := range edits {
			if !edit.Delete {
				made[edit.Target+"="+edit.Value] = o
			} else if len(edits) == 1 {
				deletes = append(deletes, o)
			}
		}
	}
	at := map[string]uint64{}
	for _, key := range p.names {
		for _, c := range p.keys[key] {
			name := key + "=" + string(c.KV.Value)
			o, ok := made[name]
			switch {
			case c.Op == "delete":
				continue
			case !ok:
				found = append(found, Anomaly{Kind: "out of nothing", Text: fmt.Sprintf("%+v", c)})
			case o.Outcome == history.Refused:
				found = append(found, anomaly("refused but there", fmt.Sprintf("at index %d", c.Index), o))
			case at[name] > 0 && string(c.KV.Value) != last: // the final writes are retried
				found = append(found, anomaly("happened twice", fmt.Sprintf("at indexes %d and %d", at[name], c.Index), o))
			}
			at[name] = c.Index
		}
	}
	if !p.whole() {
		return found
	}
	for name, o := range made {
		if index, ok := o.Out.(uint64); ok && at[name] != index && !strings.HasSuffix(name, "="+last) {
			found = append(found, anomaly("lost", fmt.Sprintf("the log has it at %d", at[name]), o))
		}
	}
	for _, o := range deletes {
		index, ok := o.Out.(uint64)
		if !ok {
			continue
		}
		p.under(o.In.([]Edit)[0].Target, func(key string, changes []Change) {
			changes = upTo(changes, index)
			if len(changes) > 0 && changes[len(changes)-1].Op != "delete" {
				found = append(found, anomaly("lost", fmt.Sprintf("%s is there at index %d", key, index), o))
			}
		})
	}
	return found
}
