package workload

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"

	"github.com/holdfast-db/holdfast/cluster-tests/history"
	"github.com/holdfast-db/holdfast/command"
)

// Subsets is a workload for clusters with edges. Its keys are in four folders. The edges of
// LimitedSite always hold the first folder and never the last, and faults add and withdraw the two
// in between. Each write is a transaction at a member that changes the same key in all four.
//
// It checks that:
//
//   - A transaction appears atomically, also in a folder that the edge has only just fetched. A
//     folder that the edge does not hold is therefore never reported as empty.
//   - A read that reaches into the last folder is rejected with status 421.
//   - No response contains a value of the last folder, or a session of a member.
//
// These guarantees also hold while the cluster is restored or rolled back.
type Subsets struct{}

// NewSubsets returns a new Subsets workload. All does not include it, because it needs edges.
func NewSubsets() *Subsets { return &Subsets{} }

// Name implements Workload.
func (*Subsets) Name() string { return "subsets" }

// LimitedSite is the site whose edges hold only a subset. Edges at other sites hold all keys.
const LimitedSite = "kiosk"

// CanaryFolder holds the keys with which faults check what a node serves. Every edge holds it.
const CanaryFolder = "canaries/"

// The folders of Subsets. The policy names the second either by itself or, together with the third,
// through their parent.
const (
	keptFolder    = "subsets/kept/"
	innerFolder   = "subsets/optional/inner/"
	outerFolder   = "subsets/optional/outer/"
	foreignFolder = "subsets/foreign/"
)

var subsetFolders = []string{keptFolder, innerFolder, outerFolder, foreignFolder}

// keysPerFolder is large enough for a synchronization to compare several ranges.
const keysPerFolder = 80

// marker returns the text with which all values in a folder begin.
func marker(folder string) string { return "value in " + folder }

// SetSubset sets the policy of LimitedSite through a member. The subset has the keys of all other
// workloads, and as many optional folders of Subsets as breadth says, from 0 to 2.
func SetSubset(ctx context.Context, member *Node, breadth int) error {
	policy := command.SitePolicy{Site: LimitedSite, Prefixes: []string{keptFolder, innerFolder, "subsets/optional/"}[:breadth+1]}
	policy.Prefixes = append(policy.Prefixes, CanaryFolder)
	for _, w := range All() {
		policy.Prefixes = append(policy.Prefixes, w.Name()+"/")
	}
	body, _ := json.Marshal(policy) // plain fields cannot fail to encode
	a, err := member.Do(ctx, http.MethodPut, "/v1/site-policies/"+LimitedSite+"?allow=expose,withdraw", body)
	if outcome, why := Outcome(a, err); outcome != history.Decided {
		return fmt.Errorf("set the subset at %s: %s", member, why)
	}
	return nil
}

// Setup implements Workload. It fills the folders, and creates a session that no edge may see.
func (w *Subsets) Setup(ctx context.Context, e *Env) error {
	const step = 16
	for first := 0; first < keysPerFolder; first += step {
		var ops []txnOp
		for key := first; key < first+step; key++ {
			ops = append(ops, inAllFolders(key, "first")...)
		}
		if _, err := e.doWithRetry(ctx, http.MethodPut, "/v1/txn", txnBody(ops...)); err != nil {
			return err
		}
	}
	_, err := e.doWithRetry(ctx, http.MethodPut, "/v1/session/create", fmt.Appendf(nil, `{"Name":%q}`, marker(foreignFolder)))
	return err
}

// inAllFolders returns the operations that set a key in all folders, or delete it if value is empty.
func inAllFolders(key int, value string) (ops []txnOp) {
	for _, folder := range subsetFolders {
		op := txnOp{Verb: "delete", Key: fmt.Sprintf("%s%02d", folder, key)}
		if value != "" {
			op.Verb, op.Value = "set", []byte(marker(folder)+value)
		}
		ops = append(ops, op)
	}
	return ops
}

// Clients implements Workload. One client writes, and one reads at the edges of LimitedSite.
func (w *Subsets) Clients(ctx context.Context, e *Env) {
	limited := slices.DeleteFunc(slices.Clone(e.Nodes), func(n *Node) bool { return n.Site != LimitedSite })
	e.each(2, func(id int) {
		r := e.Rand(w.Name(), id)
		if id == 0 {
			e.loop(ctx, r, e.Members(), func(n *Node, seq int) bool { return w.write(ctx, e, r, n, seq) == history.Decided })
			return
		}
		e.loop(ctx, r, limited, func(n *Node, _ int) bool {
			if r.IntN(3) == 0 {
				return w.pry(ctx, e, n, probes[r.IntN(len(probes))]) == history.Decided
			}
			return w.compare(ctx, e, n, subsetFolders[1+r.IntN(2)], r.IntN(keysPerFolder/10)) == history.Decided
		})
	})
}

func (w *Subsets) write(ctx context.Context, e *Env, r *rand.Rand, n *Node, seq int) history.Outcome {
	ops := inAllFolders(r.IntN(keysPerFolder), fmt.Sprint(seq))
	switch r.IntN(16) {
	case 0: // a revision that is larger than the first page on a new link
		ops = nil
		for _, key := range r.Perm(keysPerFolder)[:8] {
			ops = append(ops, inAllFolders(key, fmt.Sprintf("%-4096d", seq))...)
		}
	case 1, 2:
		ops = inAllFolders(r.IntN(keysPerFolder), "")
	case 3, 4, 5: // a revision that does not concern the edges
		ops = []txnOp{{Verb: "set", Key: foreignFolder + "alone", Value: []byte(marker(foreignFolder))}}
	}
	p := e.History.Call(history.Op{Workload: w.Name(), Node: n.Name, Name: "write", In: ops[0].Key})
	a, err := n.txn(ctx, byDefault, ops)
	return recordOutcome(p, a, err, func(a Response) (any, error) { return a.Index() })
}

// compare reads ten keys of an optional folder and of the kept one in one transaction.
func (w *Subsets) compare(ctx context.Context, e *Env, n *Node, folder string, tens int) history.Outcome {
	p := e.History.Call(history.Op{Workload: w.Name(), Client: 1, Node: n.Name, Name: "compare", In: fmt.Sprint(folder, tens)})
	a, err := n.txn(ctx, stale, []txnOp{{Verb: "get-tree", Key: fmt.Sprint(keptFolder, tens)}, {Verb: "get-tree", Key: fmt.Sprint(folder, tens)}})
	return recordOutcome(p, a, err, func(a Response) (any, error) {
		entries, err := a.results()
		if err != nil {
			return nil, err
		}
		return len(entries), sameInBothFolders(entries, folder)
	})
}

// sameInBothFolders returns an error unless the entries in a folder match those in the kept one.
func sameInBothFolders(entries []Entry, folder string) error {
	var kept, other []Entry
	for _, e := range entries {
		if key, ok := strings.CutPrefix(e.Key, folder); ok {
			e.Key, e.Value = keptFolder+key, bytes.Replace(e.Value, []byte(folder), []byte(keptFolder), 1)
			other = append(other, e)
		} else {
			kept = append(kept, e)
		}
	}
	if what := difference(kept, other); what != "" {
		return fmt.Errorf("%s and %s were written together, but differ: %s", keptFolder, folder, what)
	}
	return nil
}

// probe is a request for data that an edge of LimitedSite does not hold. The edge must reject it,
// unless partial is set.
type probe struct {
	path    string
	partial bool
}

var probes = []probe{
	{path: Key(foreignFolder + "00")}, {path: Key(foreignFolder+"none") + "?consistent"}, {path: Key(foreignFolder) + "?keys"},
	{path: Key("subsets/") + "?recurse"}, {path: Key("") + "?keys&separator=/"},
	{path: "/v1/history/" + foreignFolder + "00"}, {path: changesPath("subsets/", 1, stale)},
	{path: Key("subsets/") + "?recurse&held", partial: true}, {path: changesPath("subsets/", 1, "held&limit=20"), partial: true},
	{path: "/v1/session/list", partial: true},
}

// pry sends a probe.
func (w *Subsets) pry(ctx context.Context, e *Env, n *Node, q probe) history.Outcome {
	p := e.History.Call(history.Op{Workload: w.Name(), Client: 1, Node: n.Name, Name: "pry", In: q.path})
	a, err := n.Do(ctx, http.MethodGet, q.path, nil)
	if err != nil || a.Status >= 500 {
		return recordOutcome(p, a, err, nil)
	}
	return recordOutcome(p, a, err, func(a Response) (any, error) {
		if (q.partial && bytes.Contains(a.Body, []byte(foreignFolder))) || (!q.partial && a.Status != http.StatusMisdirectedRequest) {
			return nil, fmt.Errorf("the edge must not hold this, but responds with %d %.200q", a.Status, a.Body)
		}
		return a.Status, nil
	}, a.Status)
}

// Finish implements Workload. CheckEdges makes the final reads.
func (*Subsets) Finish(context.Context, *Env) error { return nil }

// Check implements Workload. Each response can be judged by itself, so the clients have done that.
func (*Subsets) Check(ops []history.Op) []Anomaly { return broken(ops) }
