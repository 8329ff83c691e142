package recovery_test

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/feature/recovery/lost"
	"github.com/holdfast-db/holdfast/internal/condition"
	"github.com/holdfast-db/holdfast/internal/testutil/agenttest"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

// awaitSetAside waits until exactly the given hosts warn of a set-aside file, and returns the plan of lost writes.
func awaitSetAside(h *agenttest.Host, want ...*agenttest.Host) *lost.Plan {
	w := h.World
	w.Helper()
	w.Within(10*time.Minute, fmt.Sprint(len(want), " nodes warn of a file"), func() bool {
		health, _, err := h.KV().Conditions(w.Ctx)
		var warning []string
		for _, c := range health.Conditions {
			if condition.ChangesSetAside.Is(c) {
				warning = append(warning, c.Node)
			}
		}
		return err == nil && len(warning) == len(want) && !slices.ContainsFunc(want, func(o *agenttest.Host) bool { return !slices.Contains(warning, o.Name) })
	})
	p, err := lost.Gather(w.Ctx, h.KV(), lost.Options{})
	w.Must(err)
	return p
}

func TestGather_ResolvesTheFilesOfLearnersAndEdges(t *testing.T) {
	long.Skip(t)
	agenttest.Simulate(t, func(w *agenttest.World) {
		n1 := w.StartHomeForRecovery("east")
		learner, shop, late := w.StartLearner("east"), w.StartEdge("shop", n1), w.StartEdge("late", n1)
		n1.Limit("shop", "a/")
		n1.Put("a/changed", "old")
		_, _, err := n1.KV().AdvanceRevision(w.Ctx, 0)
		w.Must(err)
		n1.Put("a/changed", "new")
		w.AwaitValue(10*time.Minute, "a/changed", "new", learner, shop, late)
		files := 0
		give := func(h *agenttest.Host, lines string) {
			files++
			w.Must(os.WriteFile(filepath.Join(h.Config.DataDir, fmt.Sprintf("set-aside-of-another-past-%d.jsonl", files)), []byte(lines), 0o600))
		}
		const both = `{"revision":1002,"op":"put","key":"a/k","value":"Mg==","after":900}` + "\n"
		give(learner, both+`{"revision":1003,"op":"delete","key":"a/job"}`)
		give(shop, both)
		p := awaitSetAside(n1, learner, shop)
		if len(p.Keys) != 2 || len(p.Keys[0].Sources) != 2 || len(p.Unread) > 0 {
			w.Fatalf("the plan is %+v", p)
		}
		w.Must(p.Apply(w.Ctx))
		n1.Expect("a/k", "2")
		awaitSetAside(n1)
		// The same write, its value at a later revision, and then a change in between.
		for _, line := range []string{both, `{"revision":1012,"op":"put","key":"a/k","value":"Mg==","after":900}`, `{"revision":1011,"op":"put","key":"a/k","value":"Mw==","after":900}`} {
			give(late, line)
			w.Must(awaitSetAside(n1, late).Apply(w.Ctx))
			awaitSetAside(n1)
			if r, _, err := n1.KV().Get(w.Ctx, "a/k"); err != nil || string(r.Value) != "2" || r.TTL != 0 {
				w.Fatalf("after %s, the key is %+v: %v", line, r, err)
			}
		}
		if awaitSetAside(n1).Pending() {
			w.Error("recovered writes are still pending")
		}

		// One site has older writes. The other offers a key that it does not hold, and a fork that would hide a conflict.
		give(late, `{"revision":1000,"op":"put","key":"a/k","value":"MQ=="}`+"\n"+`{"revision":1001,"op":"put","key":"a/job"}`)
		give(shop, `{"revision":9000000000000000000,"op":"put","key":"b"}`+"\n"+`{"revision":9000000000000000000,"op":"put","key":"a/changed"}`)
		p = awaitSetAside(n1, late, shop)
		if writes, conflicts := lost.Count(p.Keys); writes != 0 || conflicts != 2 || len(p.Unread) != 1 {
			w.Errorf("%d writes, %d conflicts, unread %q", writes, conflicts, p.Unread)
		}
		w.Must(p.Apply(w.Ctx))
		if p = awaitSetAside(n1, late, shop); len(p.Keys) != 3 {
			w.Error("files with conflicts were resolved")
		}
		w.Must(p.Dismiss(w.Ctx))
		if awaitSetAside(n1).Pending() || len(setAsideAt(shop)) != 3 {
			w.Errorf("after the dismissal, the shop has %q", setAsideAt(shop))
		}
	})
}
