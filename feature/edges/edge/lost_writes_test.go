package edge_test

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/feature/recovery/lost"
	"github.com/holdfast-db/holdfast/internal/condition"
)

// awaitSetAside waits until exactly the given hosts warn of a set-aside file, and returns the plan of lost writes.
func (h *host) awaitSetAside(want ...*host) *lost.Plan {
	w := h.w
	w.Helper()
	w.within(10*time.Minute, fmt.Sprint(len(want), " nodes warn of a file"), func() bool {
		health, _, err := h.kv().Conditions(w.ctx)
		var warning []string
		for _, c := range health.Conditions {
			if condition.ChangesSetAside.Is(c) {
				warning = append(warning, c.Node)
			}
		}
		return err == nil && len(warning) == len(want) && !slices.ContainsFunc(want, func(o *host) bool { return !slices.Contains(warning, o.name) })
	})
	p, err := lost.Gather(w.ctx, h.kv(), lost.Options{})
	w.must(err)
	return p
}

func TestGather_SettlesTheFilesOfLearnersAndEdges(t *testing.T) {
	simulate(t, func(w *world) {
		n1 := w.startHomeForRecovery("east")
		learner, shop, late := w.startLearner("east"), w.startEdge("shop", n1), w.startEdge("late", n1)
		n1.limit("shop", "a/")
		n1.put("a/changed", "old")
		_, _, err := n1.kv().AdvanceRevision(w.ctx, 0)
		w.must(err)
		n1.put("a/changed", "new")
		w.awaitValue(10*time.Minute, "a/changed", "new", learner, shop, late)
		files := 0
		give := func(h *host, lines string) {
			files++
			w.must(os.WriteFile(filepath.Join(h.cfg.DataDir, fmt.Sprintf("set-aside-of-another-past-%d.jsonl", files)), []byte(lines), 0o600))
		}
		const both = `{"revision":1002,"op":"put","key":"a/k","value":"Mg==","after":900}` + "\n"
		give(learner, both+`{"revision":1003,"op":"delete","key":"a/job"}`)
		give(shop, both)
		p := n1.awaitSetAside(learner, shop)
		if len(p.Keys) != 2 || len(p.Keys[0].Sources) != 2 || len(p.Unread) > 0 {
			w.Fatalf("the plan is %+v", p)
		}
		w.must(p.Apply(w.ctx))
		n1.expect("a/k", "2")
		n1.awaitSetAside()
		// The same write, its value at a later revision, and then a change in between.
		for _, line := range []string{both, `{"revision":1012,"op":"put","key":"a/k","value":"Mg==","after":900}`, `{"revision":1011,"op":"put","key":"a/k","value":"Mw==","after":900}`} {
			give(late, line)
			w.must(n1.awaitSetAside(late).Apply(w.ctx))
			n1.awaitSetAside()
			if r, _, err := n1.kv().Get(w.ctx, "a/k"); err != nil || string(r.Value) != "2" || r.TTL != 0 {
				w.Fatalf("after %s, the key is %+v: %v", line, r, err)
			}
		}
		if n1.awaitSetAside().Pending() {
			w.Error("recovered writes are still pending")
		}

		// One site has older writes. The other offers a key that it does not hold, and a fork that would hide a conflict.
		give(late, `{"revision":1000,"op":"put","key":"a/k","value":"MQ=="}`+"\n"+`{"revision":1001,"op":"put","key":"a/job"}`)
		give(shop, `{"revision":9000000000000000000,"op":"put","key":"b"}`+"\n"+`{"revision":9000000000000000000,"op":"put","key":"a/changed"}`)
		p = n1.awaitSetAside(late, shop)
		if writes, conflicts := lost.Count(p.Keys); writes != 0 || conflicts != 2 || len(p.Unread) != 1 {
			w.Errorf("%d writes, %d conflicts, unread %q", writes, conflicts, p.Unread)
		}
		w.must(p.Apply(w.ctx))
		if p = n1.awaitSetAside(late, shop); len(p.Keys) != 3 {
			w.Error("files with conflicts were settled")
		}
		w.must(p.Dismiss(w.ctx))
		if n1.awaitSetAside().Pending() || len(shop.setAside()) != 3 {
			w.Errorf("after the dismissal, the shop has %q", shop.setAside())
		}
	})
}
