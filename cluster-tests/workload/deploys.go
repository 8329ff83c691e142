package workload

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"slices"

	"github.com/holdfast-db/holdfast/cluster-tests/history"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// Deploys is a workload in which clients replace all keys of a prefix with a release, which has more keys than a
// transaction can hold. It checks that every read, at any node and also of the revision before a deploy, returns one
// whole release. That release must be the latest acknowledged one at the revision that was read, or a later one, and
// must not have been refused. No deploy may succeed if another has come after the revision that it requires.
type Deploys struct{}

const (
	deployPrefix = "deploys/"
	// A release has between minReleaseKeys and twice as many keys, so most deploys also create or prune some.
	minReleaseKeys = 150
	deployClients  = 2
)

// NewDeploys returns a new Deploys workload.
func NewDeploys() *Deploys { return &Deploys{} }

// Name implements Workload.
func (*Deploys) Name() string { return "deploys" }

// Setup implements Workload.
func (*Deploys) Setup(context.Context, *Env) error { return nil }

// Release is the Op.In of a deploy, whose Op.Out is its revision. Each key has the value Name.
type Release struct {
	Name string `json:"name"`
	Keys int    `json:"keys"`
	// CAS is the revision that the deploy requires, or 0 if it is unconditional.
	CAS uint64 `json:"cas,omitempty"`
}

// Deployed is the Op.Out of a read of the prefix.
type Deployed struct {
	// Revision is the one that was read, and Written the highest ModifyIndex of the keys.
	Revision uint64 `json:"revision"`
	Written  uint64 `json:"written"`
	// Keys counts the keys of each release.
	Keys map[string]int `json:"keys"`
}

// Clients implements Workload. Each client reads the prefix, deploys, and then reads the preceding revision.
func (w *Deploys) Clients(ctx context.Context, e *Env) {
	e.each(deployClients, func(id int) {
		r := e.Rand(w.Name(), id)
		e.loopSlowly(ctx, r, func(n *Node, seq int) {
			seen, _ := w.read(ctx, e, n, id, readModes[r.IntN(len(readModes))], 0)
			if seen == nil || r.IntN(4) > 0 {
				return
			}
			if revision := w.deploy(ctx, e, n, id, w.release(r, id, seq, seen)); revision > 0 {
				w.read(ctx, e, n, id, stale, revision-1)
			}
			retry.Sleep(ctx, slowPace)
		})
	})
}

func (*Deploys) release(r *rand.Rand, client, seq int, seen *Deployed) Release {
	in := Release{Name: fmt.Sprintf("%d.%d", client, seq), Keys: minReleaseKeys + r.IntN(minReleaseKeys)}
	if r.IntN(3) > 0 {
		in.CAS = seen.Written
	}
	return in
}

// deploy returns the revision of a release, or 0 if it was not acknowledged.
func (w *Deploys) deploy(ctx context.Context, e *Env, n *Node, client int, in Release) (revision uint64) {
	type key struct {
		Key   string
		Value []byte
	}
	keys := make([]key, in.Keys)
	for i := range keys {
		keys[i] = key{fmt.Sprint(i), []byte(in.Name)}
	}
	body, _ := json.Marshal(map[string]any{"Keys": keys, "Prune": true}) // these types always marshal
	path := "/v1/deploy/" + deployPrefix + "?allow=mass-delete"
	if in.CAS > 0 {
		path += fmt.Sprint("&cas=", in.CAS)
	}
	p := e.History.Call(history.Op{Workload: w.Name(), Client: client, Node: n.Name, Name: "deploy", In: in})
	a, err := n.Do(ctx, http.MethodPut, path, body)
	recordOutcome(p, a, err, func(a Response) (_ any, err error) {
		revision, err = a.Index()
		return revision, err
	})
	return revision
}

// read lists the prefix, at the revision past unless that is 0. seen is nil if there was no valid response.
func (w *Deploys) read(ctx context.Context, e *Env, n *Node, client int, mode string, past uint64) (seen *Deployed, o history.Outcome) {
	query := mode
	if past > 0 {
		query += fmt.Sprint("&rev=", past)
	}
	p := e.History.Call(history.Op{Workload: w.Name(), Client: client, Node: n.Name, Name: "read", In: query})
	a, err := n.Do(ctx, http.MethodGet, Key(deployPrefix)+"?recurse&"+query, nil)
	o = recordOutcome(p, a, err, func(a Response) (any, error) {
		entries, err := a.Entries()
		applied, appliedErr := a.Applied()
		out := Deployed{Revision: cmp.Or(past, applied), Keys: map[string]int{}}
		for _, entry := range entries {
			out.Keys[string(entry.Value)]++
			out.Written = max(out.Written, entry.ModifyIndex)
		}
		if err = cmp.Or(err, appliedErr); err == nil {
			seen = &out
		}
		return out, err
	}, http.StatusNotFound)
	return seen, o
}

// Finish implements Workload. It reads the prefix at every node.
func (w *Deploys) Finish(ctx context.Context, e *Env) error {
	for i, n := range e.Nodes {
		err := lastRead(ctx, n, func() history.Outcome {
			_, o := w.read(ctx, e, n, deployClients+i, consistent, 0)
			return o
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// Check implements Workload.
func (*Deploys) Check(ops []history.Op) []Anomaly {
	found, sent := broken(ops), map[string]history.Op{}
	committed := map[uint64]history.Op{} // the deploys whose revision a response or a read has shown
	for _, o := range ops {
		if in, ok := o.In.(Release); ok {
			sent[in.Name] = o
			if revision, ok := o.Out.(uint64); ok {
				committed[revision] = o
			}
		}
	}

	var whole []history.Op
	for _, o := range ops {
		seen, ok := o.Out.(Deployed)
		if !ok {
			continue
		}
		before := len(found)
		for _, name := range slices.Sorted(maps.Keys(seen.Keys)) {
			switch deploy, known := sent[name]; {
			case !known || deploy.Outcome == history.Refused:
				found = append(found, anomaly("refused but there", "release "+name, o))
			case len(seen.Keys) > 1 || seen.Keys[name] != deploy.In.(Release).Keys:
				found = append(found, anomaly("partial deploy", fmt.Sprintf("the prefix has %d keys of release %s", seen.Keys[name], name), deploy, o))
			default:
				committed[seen.Written] = deploy
			}
		}
		if len(found) == before {
			whole = append(whole, o)
		}
	}

	revisions := slices.Sorted(maps.Keys(committed))
	for _, o := range whole {
		seen := o.Out.(Deployed)
		if i, _ := slices.BinarySearch(revisions, seen.Written+1); i < len(revisions) && revisions[i] <= seen.Revision {
			found = append(found, anomaly("missed deploy", fmt.Sprint("the deploy has revision ", revisions[i]), committed[revisions[i]], o))
		}
	}
	for i := 1; i < len(revisions); i++ {
		earlier, o := committed[revisions[i-1]], committed[revisions[i]]
		if cas := o.In.(Release).CAS; cas > 0 && cas < revisions[i-1] {
			found = append(found, anomaly("lost update", fmt.Sprintf("the deploy required revision %d, but follows %d", cas, revisions[i-1]), earlier, o))
		}
	}
	return found
}
