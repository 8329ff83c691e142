//go:build linux

package sim

import (
	"fmt"
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/internal/recovery/epochs"
	"github.com/holdfast-db/holdfast/node"
)

func TestInvariants_ReportOnlyViolations(t *testing.T) {
	line := timeline{cluster: "a", epoch: 1}
	entry := func(index, term uint64, data string) []*raft.Log {
		return []*raft.Log{{Index: index, Term: term, Data: []byte(data)}}
	}
	for _, c := range []struct {
		name, want string
		act        func(*invariants, timeline)
	}{
		{"same leader", "", func(v *invariants, l timeline) { v.lead(l, "n1", 3) }},
		{"next leader", "", func(v *invariants, l timeline) { v.lead(l, "n2", 4) }},
		{"second leader", "two leaders", func(v *invariants, l timeline) { v.lead(l, "n2", 3) }},
		{"same entry", "", func(v *invariants, l timeline) { v.store(l, "n2", 2, entry(5, 3, "x")) }},
		{"entry after a snapshot", "", func(v *invariants, l timeline) { v.store(l, "n2", 0, entry(5, 3, "x")) }},
		{"uncommitted entry", "", func(v *invariants, l timeline) { v.store(l, "n2", 2, entry(5, 2, "y")) }},
		{"other data", "logs do not match", func(v *invariants, l timeline) { v.store(l, "n2", 2, entry(5, 3, "y")) }},
		{"other predecessor", "logs do not match", func(v *invariants, l timeline) { v.store(l, "n2", 1, entry(5, 3, "x")) }},
		{"other predecessor in a batch", "logs do not match", func(v *invariants, l timeline) {
			v.store(l, "n2", 2, append(entry(4, 3, "w"), entry(5, 3, "x")...))
		}},
		{"same commit", "", func(v *invariants, l timeline) { v.apply(l, "n2", entry(5, 3, "x")) }},
		{"commit of other data", "committed entries differ", func(v *invariants, l timeline) { v.apply(l, "n2", entry(5, 3, "y")) }},
		{"commit of another term", "committed entries differ", func(v *invariants, l timeline) { v.apply(l, "n2", entry(5, 4, "x")) }},
		{"next snapshot", "", func(v *invariants, l timeline) { v.install(l, "n1", 3, "n2-a", 6) }},
		{"snapshot for another member", "", func(v *invariants, l timeline) { v.install(l, "n1", 3, "n3-a", 5) }},
		{"same snapshot before a restart", "", func(v *invariants, l timeline) { v.install(l, "n1", 3, "n2-a", 5); v.restart("n2") }},
		{"same snapshot", "snapshot livelock", func(v *invariants, l timeline) { v.install(l, "n1", 3, "n2-a", 5) }},
	} {
		t.Run(c.name, func(t *testing.T) {
			v := newInvariants()
			v.lead(line, "n1", 3)
			v.store(line, "n1", 2, entry(5, 3, "x"))
			v.apply(line, "n1", entry(5, 3, "x"))
			for _, other := range []timeline{{"b", 1, 0}, {"a", 2, 0}, {"a", 1, 1}} {
				c.act(v, other)
			}
			if err := v.takeViolations(); err != nil {
				t.Errorf("in other timelines: %v", err)
			}
			for range maxInstalls {
				v.install(line, "n1", 3, "n2-a", 5)
			}
			c.act(v, line)
			if err := v.takeViolations(); (err == nil) != (c.want == "") || !strings.Contains(fmt.Sprint(err), c.want) {
				t.Errorf("got %v, want %q", err, c.want)
			}
		})
	}
}

type fakeIdentity struct {
	node.Identity
	promotion *epochs.Promotion
}

func (fakeIdentity) Cluster() (string, uint64)      { return "a", 1 }
func (fakeIdentity) Forks() []epochs.Fork           { return nil }
func (i fakeIdentity) Promotion() *epochs.Promotion { return i.promotion }

type discardingFSM struct{ node.FSM }

func (discardingFSM) ApplyBatch([]*raft.Log) []any { return nil }

func TestObserver_ExcusesOnlyPromotionsAndRevertsOfAMajority(t *testing.T) {
	c := &Cluster{members: (&plan{voters: 3}).members(), invariants: newInvariants()}
	term := uint64(0)
	// conflicts starts a member, which applies a new entry at an index that was used before.
	conflicts := func(name string, p *epochs.Promotion, reverted ...string) bool {
		for _, m := range c.named(reverted) {
			m.justReverted = true
		}
		c.noteReverts()
		term++
		o := observer{ctx: t.Context(), c: c, name: name, reverts: c.member(name).reverts}
		o.wrap(node.Parts{Identity: fakeIdentity{promotion: p}, FSM: discardingFSM{}}).FSM.ApplyBatch([]*raft.Log{{Index: 1, Term: term}})
		return c.invariants.takeViolations() != nil
	}
	switch {
	case conflicts("n1", nil), conflicts("n2", &epochs.Promotion{}):
		t.Error("a promotion is not excused")
	case !conflicts("n1", nil, "n1"), !conflicts("n2", nil, "n2"):
		t.Error("the rollback of one voter at a time is excused")
	case conflicts("n1", nil, "n1", "n2"), conflicts("n3", nil):
		t.Error("the rollback of a majority is not excused")
	case !conflicts("n2", nil):
		t.Error("the voters are not checked after their rollback")
	}
}
