package remotecopy

import (
	"errors"
	"testing"

	"github.com/holdfast-db/holdfast/command"
)

// The test interrupts a move before one of its requests, and runs a complete move in the opposite
// direction at that point. It repeats this for every request of the first move.
func TestMove_OppositeMovesLeaveOneCopy(t *testing.T) {
	spec := command.JobSpec{Mode: command.ModeMove}
	a, b := newNode(t, "a"), newNode(t, "b")
	for turn, requests := 1, 1; turn <= requests; turn++ {
		b.do(&command.Delete{Key: "one"})
		a.put("both=1 one=1")
		b.put("both=1")
		requests = 0
		a.before = func(*Request) {
			if requests++; requests == turn {
				send(t, spec, b.under(""), a.under(""))
			}
		}
		b.before = a.before
		send(t, spec, a.under(""), b.under(""))
		for _, key := range []string{"both", "one"} {
			if a.all("")[key] != "1" && b.all("")[key] != "1" {
				t.Errorf("a move back before request %d has lost %s", turn, key)
			}
		}
	}
}

func TestSend_RejectsOverlappingTargetsAndChangedIdentities(t *testing.T) {
	a, b := newNode(t, "a"), newNode(t, "b")
	b.put("x/y/k=1")
	for name, task := range map[string]Task{
		"nested targets": {To: []Store{b.under("x/"), b.under("x/y/")}},
		"another source": {To: []Store{b.under("x/")}, Known: Identities{{"c", ""}, {"b", "x/"}}},
		"another target": {To: []Store{b.under("x/")}, Known: Identities{{"a", ""}, {"c", "x/"}}},
		"another root":   {To: []Store{b.under("x/")}, Known: Identities{{"a", ""}, {"b", "team/x/"}}},
	} {
		task.Spec, task.From, task.Counter = command.JobSpec{Kind: command.JobSend, Mode: command.ModeRepair}, a.under(""), &Counter{}
		if err := task.Send(t.Context()); !errors.Is(err, command.ErrInvalidJob) {
			t.Errorf("%s: %v", name, err)
		}
	}
	b.want("x/y/k=1")
}

// Another cluster starts a mirror of the same keys before each request of a move in turn. That mirror deletes all that the source lacks.
func TestMove_RollsBackIfItsTargetBecomesAMirror(t *testing.T) {
	for turn, requests := 1, 1; turn <= requests; turn++ {
		a, b := newNode(t, "a"), newNode(t, "b")
		a.put("k=1")
		requests = 0
		a.before = func(*Request) {
			if requests++; requests == turn {
				must(t, b.under("").Own(t.Context(), command.Mirror{ID: "m"}))
			}
		}
		b.before = a.before
		task := Task{Spec: command.JobSpec{Kind: command.JobSend, Mode: command.ModeMove}, From: a.under(""), To: []Store{b.under("")}, Counter: &Counter{}}
		if err := task.Send(t.Context()); turn <= requests && (err == nil || a.all("")["k"] != "1") {
			t.Errorf("after a mirror before request %d, the source has %v: %v", turn, a.all(""), err)
		}
	}
}
