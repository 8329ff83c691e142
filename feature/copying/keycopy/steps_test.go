package keycopy

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

// newLargeCluster returns a cluster with the key "other", and the keys a/0 to a/9. The first step of a
// copy ends with a/7.
func newLargeCluster(t *testing.T) *cluster {
	c := newCluster(t, "other=1")
	for i := range 10 {
		c.apply(&command.Put{Key: fmt.Sprint("a/", i), Value: make([]byte, command.CopyStepBytes/9)})
	}
	return c
}

func TestPlan_TellsChangesOfTheSourceFromOthersAfterACompaction(t *testing.T) {
	long.Skip(t)
	for _, tt := range []struct {
		change command.Command
		want   bool
	}{
		{&command.Delete{Key: "other"}, false},
		{&command.Delete{Key: "a/0"}, true},
		{&command.Delete{Key: "a/9"}, true},
		{&command.Put{Key: "a/0"}, true},
		{&command.Put{Key: "a/00"}, true},
	} {
		c := newLargeCluster(t)
		req := command.CopyRequest{From: "a/", To: "b/", Recurse: true, InSteps: true}
		first, err := c.step(req, false)
		if err != nil {
			t.Fatal(err)
		}
		c.apply(tt.change)
		c.apply(&command.Put{Key: "later"})
		c.apply(&command.Compact{Revision: c.state.Revision()})
		if err := c.state.Flush(t.Context()); err != nil {
			t.Fatal(err)
		}
		req.After, req.Progress = first.After, first.Progress
		if last, err := c.step(req, false); err != nil || last.After != "" || last.SourceChanged != tt.want {
			t.Errorf("after %+v: got %+v, %v; want SourceChanged to be %t", tt.change, last, err, tt.want)
		}
	}
}

func TestPlan_RejectsForeignProgress(t *testing.T) {
	c := newLargeCluster(t)
	for _, progress := range []string{"x", "1.2", "1.2.3.4", "1000000.10.8"} {
		if _, err := c.plan(command.CopyRequest{From: "a/", To: "b/", Recurse: true, InSteps: true, After: "a/7", Progress: progress}, false); !errors.Is(err, ErrProgress) {
			t.Errorf("%q: got %v", progress, err)
		}
	}
}

func TestPlan_MovesUpInStepsUnlessATargetIsUnderTheSource(t *testing.T) {
	c := newLargeCluster(t)
	req := command.CopyRequest{From: "a/", Recurse: true, InSteps: true}
	c.apply(&command.Put{Key: "a/a/x"})
	if _, err := c.plan(req, true); !errors.Is(err, ErrOverlap) {
		t.Errorf("with the key a/a/x: got %v", err)
	}
	c.apply(&command.Delete{Key: "a/a/x"})
	for range 2 {
		res, err := c.step(req, true)
		if err != nil || res.SourceChanged {
			t.Fatalf("got %+v, %v", res, err)
		}
		req.After, req.Progress = res.After, res.Progress
	}
	if _, err := c.state.Get("9"); err != nil || strings.Contains(c.contents(), "a/") {
		t.Errorf("the keys were not all moved: %v", err)
	}
}

func TestPlan_FindsObstaclesOfLaterStepsBeforeTheFirst(t *testing.T) {
	c := newLargeCluster(t)
	c.apply(&command.SessionCreate{Session: command.Session{ID: "s"}})
	c.apply(&command.Put{Key: "b/9", Mode: command.PutAcquire, Session: "s"})
	c.apply(&command.Put{Key: "a/" + strings.Repeat("z", command.MaxKey-2)})
	errTooLong := errors.New("too long")
	checkKey := func(key string) error {
		if len(key) > command.MaxKey {
			return errTooLong
		}
		return nil
	}
	for to, want := range map[string]error{"b/": command.ErrKeyLocked, "longer/": errTooLong, "c/": nil} {
		r := Request{From: "a/", To: to, Recurse: true, InSteps: true, Overwrite: true, CheckKey: checkKey}
		if err := c.read(func(v command.View) error { _, err := r.Plan(v); return err }); !errors.Is(err, want) {
			t.Errorf("to %s: got %v, want %v", to, err, want)
		}
	}
}

func TestChangedDuringLastStep_SeesWritesAfterThePlan(t *testing.T) {
	long.Skip(t)
	for _, move := range []bool{false, true} {
		for key, want := range map[string]bool{"other": false, "a/0": true, "a/new": true} {
			c := newLargeCluster(t)
			r := Request{From: "a/", To: "b/", Recurse: true, InSteps: true, Move: move}
			first, _ := c.step(r.CopyRequest, move)
			r.After, r.Progress = first.After, first.Progress
			last, err := c.plan(r.CopyRequest, move)
			if err != nil || last.Result.SourceChanged || !c.apply(&command.Put{Key: key}) || !c.apply(&command.Txn{Ops: last.Ops}) {
				t.Fatal("the last step has failed:", err)
			}
			var changed bool
			err = c.read(func(v command.View) (err error) { changed, err = r.ChangedDuringLastStep(v); return err })
			if _, lost := c.state.Get(key); err != nil || lost != nil || changed != want {
				t.Errorf("move = %t, key %s: got %t, %v, %v", move, key, changed, err, lost)
			}
		}
	}
}
