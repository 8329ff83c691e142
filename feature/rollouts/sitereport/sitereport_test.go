package sitereport

import (
	"context"
	"errors"
	"strconv"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

func clock() time.Duration { return time.Since(time.Unix(0, 0)) }

// history is at revision 100, and has lost the revision 50.
type history struct{ advanced uint64 }

func (history) Revision() uint64   { return 100 }
func (history) Restored() uint64   { return 0 }
func (h history) Advanced() uint64 { return h.advanced }

func (history) Given(revision uint64) error {
	if revision == 50 {
		return command.ErrCompacted
	}
	return nil
}

func entry(name int, state command.SiteState, index uint64) Entry {
	e := Entry{Name: strconv.Itoa(name), State: state, Index: index, Revision: index}
	if state == command.SiteFailed {
		e.FailedIndex = index
	}
	return e
}

// rig connects an outbox to a table, in virtual time.
type rig struct {
	*Outbox
	*Table
	urgent, cut atomic.Bool
	messages    atomic.Int64
}

func withRig(t *testing.T, test func(*testing.T, *rig)) {
	synctest.Test(t, func(t *testing.T) {
		r := &rig{Table: NewTable(clock)}
		r.Outbox = NewOutbox(clock, Link{Send: r.send, Route: func() (string, <-chan struct{}) { return "", nil }})
		go r.Run(t.Context())
		test(t, r)
	})
}

func (r *rig) send(_ context.Context, m Message) (Response, error) {
	r.messages.Add(1)
	if r.cut.Load() {
		return Response{}, command.ErrNoLeader
	}
	return r.Receive(m, r.urgent.Load())
}

// message returns a message with a new ticket.
func (r *rig) message(node int, entries ...Entry) Message {
	res, _ := r.Receive(Message{}, false)
	return Message{Node: strconv.Itoa(node), Ticket: res.Ticket, Entries: entries}
}

func (r *rig) first() command.SiteReport { return r.Of("", history{})[0] }

func TestOutbox_RepeatsOnlyAsOftenAsTheLeaderAsks(t *testing.T) {
	for urgent, want := range map[bool]int64{false: 2 + 4, true: 2 + 32} {
		withRig(t, func(t *testing.T, r *rig) {
			r.urgent.Store(urgent)
			time.Sleep(time.Hour)
			for range 98 {
				if delivered, err := r.Put(t.Context(), entry(0, command.SiteApplied, 1), 5*time.Second); !delivered {
					t.Fatalf("not delivered: %v", err)
				}
				time.Sleep(time.Second)
			}
			if got := r.messages.Load(); got != want {
				t.Errorf("urgent %v: %d messages, want %d", urgent, got, want)
			}
		})
	}
}

func TestOutbox_SilencesAndDropsTheReportOfAStoppedProgram(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		for range 2 {
			_, _ = r.Put(t.Context(), entry(0, command.SiteFailed, 1), 5*time.Second)
			if got := r.first(); got.State != command.SiteFailed {
				t.Errorf("after the report: %+v", got)
			}
			<-r.Changed()
			if got := r.first(); got.State != command.SiteSilent || got.FailedIndex != 1 || got.Age.Truncate(time.Second) != 5*time.Second {
				t.Errorf("after the TTL: %+v", got)
			}
		}
		time.Sleep(3 * retention)
		r.Sweep()
		if len(r.Sites()) > 0 {
			t.Error("the report was not dropped")
		}
	})
}

func TestOutbox_DropsTheReportOfAProgramThatAnnouncedItsStop(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		_, _ = r.Put(t.Context(), entry(0, command.SiteFailed, 1), 0)
		_, _ = r.Put(t.Context(), entry(0, command.SiteSilent, 1), 0)
		time.Sleep(time.Minute)
		if got := r.first(); got.State != command.SiteSilent || got.FailedIndex != 1 || got.Age < time.Minute {
			t.Errorf("after the stop: %+v", got)
		}
		time.Sleep(3 * retention)
		r.Sweep()
		if len(r.Sites()) > 0 {
			t.Error("the report was not dropped")
		}
	})
}

func TestOutbox_IsBoundedAndKeepsUndeliveredFailures(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		put := func(owner, name int) error {
			e := entry(name, command.SiteFailed, 1)
			e.Owner = strconv.Itoa(owner)
			_, err := r.Put(t.Context(), e, time.Second)
			return err
		}
		r.cut.Store(true)
		for owner := range maxPerNode / maxPerOwner {
			for name := range maxPerOwner + 1 {
				if err := put(owner, name); errors.Is(err, ErrFull) != (name == maxPerOwner) {
					t.Fatalf("report %d of owner %d: %v", name, owner, err)
				}
			}
		}
		time.Sleep(2 * retention)
		if err := put(9, 0); !errors.Is(err, ErrFull) {
			t.Errorf("a full node returned %v", err)
		}
		r.cut.Store(false)
		time.Sleep(2 * urgentInterval)
		r.Sweep()
		if err := put(9, 0); err != nil || len(r.Of("", history{})) != maxPerNode+1 {
			t.Errorf("after the delivery: %v, with %d reports", err, len(r.Of("", history{})))
		}
	})
}

func TestTable_AllowsForLateAndReorderedMessages(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		older, newer := r.message(0, entry(0, command.SiteApplied, 1)), r.message(0, entry(0, command.SiteFailed, 2))
		retried := older
		retried.Ticket, newer.Sequence = newer.Ticket, 1
		time.Sleep(time.Minute)
		for _, m := range []Message{newer, older, retried} {
			_, _ = r.Receive(m, false)
		}
		if got := r.first(); got.Index != 2 || got.Age < time.Minute {
			t.Errorf("%+v", got)
		}
		_, _ = r.Receive(r.message(0, entry(1, command.SiteApplied, 2)), false)
		if got := r.first(); got.State != command.SiteSilent || got.FailedIndex != 2 {
			t.Errorf("after the node's restart: %+v", got)
		}
	})
}

func TestTable_IgnoresIndexesOfALostHistory(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		_, _ = r.Receive(r.message(0, entry(0, command.SiteFailed, 50), entry(1, command.SiteFailed, 101), entry(2, command.SiteApplied, 5)), false)
		for _, got := range r.Of("", history{advanced: 10}) {
			if got.State != command.SiteSilent || got.Index+got.FailedIndex > 0 {
				t.Errorf("%+v", got)
			}
		}
	})
}

func TestTable_TakesFailuresWhenASiteIsFull(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		var entries []Entry
		for name := range maxPerNode {
			entries = append(entries, entry(name, command.SiteApplied, 1))
		}
		for node := range maxPerSite / maxPerNode {
			_, _ = r.Receive(r.message(node, entries...), false)
		}
		for _, state := range []command.SiteState{command.SiteApplied, command.SiteFailed} {
			if delivered, _ := r.Put(t.Context(), entry(0, state, 1), 0); delivered != (state == command.SiteFailed) {
				t.Errorf("%s: delivered is %v", state, delivered)
			}
		}
		if n := len(r.Of("", history{})); n != maxPerSite {
			t.Errorf("the site has %d reports", n)
		}
	})
}
