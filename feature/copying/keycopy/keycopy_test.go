package keycopy

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/fsm"
	"github.com/holdfast-db/holdfast/internal/logentry"
	"github.com/holdfast-db/holdfast/store"
)

// cluster is a state machine with its store.
type cluster struct {
	t     *testing.T
	state *store.State
	fsm   *fsm.FSM
	index uint64
}

// newCluster returns a cluster with the keys in contents, which has the form "a=1 b=2".
func newCluster(t *testing.T, contents string) *cluster {
	state, err := store.OpenState(store.StateConfig{Dir: t.TempDir(), MaxData: 1 << 28})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = state.Close() })
	c := &cluster{t: t, state: state, fsm: fsm.New(state, func(err error) { t.Error(err) })}
	var all command.PutMany
	for pair := range strings.FieldsSeq(contents) {
		key, value, _ := strings.Cut(pair, "=")
		all.KVs = append(all.KVs, command.KV{Key: key, Value: []byte(value)})
	}
	c.apply(&all)
	return c
}

func (c *cluster) apply(cmd command.Command) bool {
	c.index++
	return c.fsm.Apply(&raft.Log{Index: c.index, Term: 1, Data: command.Append(logentry.NewEntry(0), cmd)}).([]command.Result)[0].OK
}

func (c *cluster) read(fn func(command.View) error) error {
	v, err := c.state.View()
	if err != nil {
		c.t.Fatal(err)
	}
	defer v.Close()
	return fn(v)
}

func (c *cluster) plan(r command.CopyRequest, move bool) (s Step, err error) {
	err = c.read(func(v command.View) (err error) {
		s, err = (&Request{CopyRequest: r, Move: move, CheckKey: func(string) error { return nil }}).Plan(v)
		return err
	})
	return s, err
}

func (c *cluster) step(r command.CopyRequest, move bool) (command.CopyResult, error) {
	s, err := c.plan(r, move)
	if err == nil && !c.apply(&command.Txn{Ops: s.Ops}) {
		c.t.Fatalf("the transaction of %+v has failed", r)
	}
	return s.Result, err
}

func (c *cluster) contents() string {
	var pairs []string
	if err := c.read(func(v command.View) error {
		return v.Scan("", "", func(rec command.Record) bool { pairs = append(pairs, rec.Key+"="+string(rec.Value)); return true })
	}); err != nil {
		c.t.Fatal(err)
	}
	return strings.Join(pairs, " ")
}

func TestPlan_CopiesAndMoves(t *testing.T) {
	type request = command.CopyRequest
	for _, tt := range []struct {
		before        string
		req           request
		copied, moved string
		err           error
	}{
		{"a=1", request{From: "a", To: "b"}, "a=1 b=1", "b=1", nil},
		{"a=1 b=1", request{From: "a", To: "b"}, "a=1 b=1", "b=1", nil},
		{"a=1 b=2", request{From: "a", To: "b", Overwrite: true}, "a=1 b=1", "b=1", nil},
		{"a=1 b=2", request{From: "a", To: "b"}, "a=1 b=2", "a=1 b=2", command.ErrKeyExists},
		{"a/x=1", request{From: "a", To: "b"}, "a/x=1", "a/x=1", command.ErrKeyNotFound},
		{"a=1", request{From: "a/", To: "b/", Recurse: true}, "a=1", "a=1", command.ErrKeyNotFound},
		{"a/x=1 a/y=2 b/y=3", request{From: "a/", To: "b/", Recurse: true}, "a/x=1 a/y=2 b/y=3", "a/x=1 a/y=2 b/y=3", command.ErrKeyExists},
		{"a/= a/x=1", request{From: "a/", Recurse: true}, "a/= a/x=1 x=1", "x=1", nil},
		{"a/b/x=1 a/x=2", request{From: "a/", To: "a/b/", Recurse: true, Overwrite: true}, "a/b/b/x=1 a/b/x=2 a/x=2", "a/b/b/x=1 a/b/x=2", nil},
		{"a/b/b/x=1 a/b/x=2", request{From: "a/b/", To: "a/", Recurse: true, Overwrite: true}, "a/b/b/x=1 a/b/x=1 a/x=2", "a/b/x=1 a/x=2", nil},
	} {
		for move, want := range map[bool]string{false: tt.copied, true: tt.moved} {
			c := newCluster(t, tt.before)
			if _, err := c.step(tt.req, move); !errors.Is(err, tt.err) || c.contents() != want {
				t.Errorf("%s, %+v, move %t: got %s and the error %v, want %s", tt.before, tt.req, move, c.contents(), err, want)
			}
		}
	}
}

func TestPlan_DoesNotMixTwoLists(t *testing.T) {
	for contents, want := range map[string]error{"a/l/0=x b/l/0=y b/l/1=z": command.ErrKeyExists, "a/l/0=x a/l/1=y b/l/0=z b/other=1": nil} {
		for _, move := range []bool{false, true} {
			c := newCluster(t, contents)
			c.apply(&command.Put{Key: "a/l/", Flags: 72_70_0004})
			if _, err := c.step(command.CopyRequest{From: "a/", To: "b/", Recurse: true, Overwrite: true}, move); !errors.Is(err, want) {
				t.Errorf("%s, move %t: got %v, want %v", contents, move, err, want)
			}
		}
	}
}

func TestPlan_KeepsFlagsAndTTLButNoLock(t *testing.T) {
	c := newCluster(t, "")
	c.apply(&command.SessionCreate{Session: command.Session{ID: "s"}})
	c.apply(&command.Put{Key: "a", Flags: 7, TTL: time.Hour, Mode: command.PutAcquire, Session: "s"})
	req := command.CopyRequest{From: "a", To: "b"}
	if _, err := c.step(req, true); !errors.Is(err, command.ErrKeyLocked) {
		t.Errorf("moving a locked key: %v", err)
	}
	_, err := c.step(req, false)
	if rec, _ := c.state.Get("b"); err != nil || rec.Flags != 7 || rec.TTL != time.Hour || rec.Session != "" {
		t.Errorf("got %+v, %v", rec, err)
	}
}

func TestPlan_FailsAfterAnyChangeOfItsKeys(t *testing.T) {
	changes := []command.Command{&command.Delete{Key: "a/x"}, &command.Put{Key: "a/x"}, &command.Put{Key: "a/new"}, &command.Put{Key: "b/x"}, &command.Delete{Key: "b/same"}}
	for _, change := range changes {
		for _, move := range []bool{false, true} {
			c := newCluster(t, "a/same=1 a/x=2 b/same=1")
			s, err := c.plan(command.CopyRequest{From: "a/", To: "b/", Recurse: true}, move)
			c.apply(change)
			if err != nil || c.apply(&command.Txn{Ops: s.Ops}) {
				t.Errorf("move %t after %+v gave %s; error %v", move, change, c.contents(), err)
			}
		}
	}
}

func TestPlan_OfASnapshotIgnoresChangesOfTheSource(t *testing.T) {
	c := newCluster(t, "a/x=1")
	r := Request{From: "a/", To: "b/", Recurse: true, Snapshot: true, CheckKey: func(string) error { return nil }}
	var s Step
	err := c.read(func(v command.View) (err error) { s, err = r.Plan(v); return err })
	c.apply(&command.PutMany{KVs: []command.KV{{Key: "a/x", Value: []byte("2")}, {Key: "a/y"}}})
	c.apply(&command.Txn{Ops: s.Ops})
	if err != nil || c.contents() != "a/x=2 a/y= b/x=1" {
		t.Errorf("got %s, %v", c.contents(), err)
	}
}

func TestPlan_OverwritesNoLockedKey(t *testing.T) {
	for _, value := range []string{"1", "2"} { // even an equal target may vanish with its session
		c := newCluster(t, "a=1")
		c.apply(&command.SessionCreate{Session: command.Session{ID: "s"}})
		c.apply(&command.Put{Key: "b", Value: []byte(value), Mode: command.PutAcquire, Session: "s"})
		if _, err := c.step(command.CopyRequest{From: "a", To: "b", Overwrite: true}, true); !errors.Is(err, command.ErrKeyLocked) {
			t.Errorf("got %s, %v", c.contents(), err)
		}
	}
}

func TestPlan_TakesSeveralStepsOnlyIfAllowedAndPossible(t *testing.T) {
	var keys strings.Builder
	for i := range command.CopyStepKeys + 1 {
		fmt.Fprintf(&keys, "a/%05d=v ", i)
	}
	last := fmt.Sprintf("b/%05d", command.CopyStepKeys)
	c := newCluster(t, keys.String()+last+"=other")
	req := command.CopyRequest{From: "a/", To: "b/", Recurse: true, InSteps: true}
	for want, r := range map[error]command.CopyRequest{
		ErrTooLarge:          {From: "a/", To: "c/", Recurse: true},
		ErrOverlap:           {From: "a/", To: "a/b/", Recurse: true, InSteps: true},
		command.ErrKeyExists: req, // the conflict is in the second step
	} {
		if _, err := c.plan(r, true); !errors.Is(err, want) {
			t.Errorf("%+v: got %v, want %v", r, err, want)
		}
	}
	c.apply(&command.Delete{Key: last})
	first, err := c.step(req, true)
	if err != nil || first.Keys != command.CopyStepKeys || first.Total != command.CopyStepKeys+1 {
		t.Fatalf("got %+v, %v", first, err)
	}
	req.After = first.After
	if second, err := c.step(req, true); err != nil || second.Keys != 1 || second.After != "" {
		t.Fatalf("got %+v, %v", second, err)
	}
	if c.contents() != strings.ReplaceAll(strings.TrimSpace(keys.String()), "a/", "b/") {
		t.Error("the keys were not all moved")
	}
}

func TestPlan_DropsOnlyAPlainFolderMarkerAtTheTopLevel(t *testing.T) {
	c := newCluster(t, "a/x=1")
	c.apply(&command.PutMany{KVs: []command.KV{{Key: "a/", Flags: 42}}})
	errEmpty := errors.New("empty key")
	r := Request{From: "a/", Recurse: true, Move: true, CheckKey: func(key string) error {
		if key == "" {
			return errEmpty
		}
		return nil
	}}
	if err := c.read(func(v command.View) error { _, err := r.Plan(v); return err }); !errors.Is(err, errEmpty) {
		t.Errorf("moving a marker with flags to the top level: got %v, want a rejection", err)
	}
}
