//go:build linux

package sim

import (
	"context"
	"errors"
	"flag"
	"slices"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/agent"
	"github.com/holdfast-db/holdfast/command"
)

var longTTL = flag.Duration("ttl", 10*time.Minute, "TTL in TestExpiry_LeaderChangesDoNotExtendALongTTL; an hour takes 8 s to simulate")

// withAllRoles has the voters n1 to n3, the learner e1 and the edge y1.
var withAllRoles = plan{voters: 3, sites: map[string]int{"east": 1}, edges: edgePlan{open: 1}}

// only returns a client that uses one node.
func (s *side) only(name, token string) *client.Client {
	c, err := client.New(client.Config{Addresses: []string{at(name, httpPort)}, Token: token, HTTP: s.operator})
	s.must(err)
	return c
}

// putExpiring writes a key with the value 1 and a TTL, and returns the earliest time at which it may expire.
func (s *side) putExpiring(key string, ttl time.Duration) (due time.Time) {
	s.t.Helper()
	due = time.Now().Add(ttl)
	_, _, err := s.kv.Put(s.ctx, key, []byte("1"), client.TTL(ttl))
	s.must(err)
	return due
}

// wantTTL fails the test unless the key exists and has the given TTL, which is 0 for none.
func (s *side) wantTTL(key string, ttl time.Duration) command.Record {
	s.t.Helper()
	rec, _, err := s.kv.Get(s.ctx, key, client.Consistent())
	if err != nil || rec.TTL != ttl {
		s.t.Fatalf("%s has the TTL %v, want %v: %v", key, rec.TTL, ttl, err)
	}
	return rec
}

// wantExpiry fails the test unless the key exists until due, and is gone when late has passed since then.
func (s *side) wantExpiry(key string, due time.Time, late time.Duration) {
	s.t.Helper()
	const readTime = 10 * time.Millisecond
	if time.Until(due) < readTime {
		s.t.Fatalf("the test has taken too long: %s was due %v ago", key, time.Since(due))
	}
	time.Sleep(time.Until(due) - readTime)
	for ; ; time.Sleep(50 * time.Millisecond) {
		_, _, err := s.kv.Get(s.ctx, key, client.Consistent())
		gone := errors.Is(err, command.ErrKeyNotFound)
		if after := time.Since(due); (gone && after < 0) || after > late {
			s.t.Fatalf("%s, %v after its time: %v", key, after, err)
		} else if gone {
			return
		}
	}
}

// killLeader kills the leader, and restarts it when the others have had time to elect a new one.
func (s *side) killLeader() {
	s.t.Helper()
	name, _ := s.Leader(s.ctx)
	s.must(s.Kill(s.ctx, name))
	time.Sleep(3 * time.Second)
	s.must(s.Start(s.ctx, name))
}

func TestExpiry_KeepsTimeAcrossLeadersRestartsAndClockJumps(t *testing.T) {
	t.Parallel()
	const ttl = 10 * time.Second
	withPair(t, plan{voters: 3}, plan{}, func(t *testing.T, a, _ *side) {
		jump := func(by time.Duration) func() {
			return func() { a.must(a.Jump(a.ctx, by, "a-n1", "a-n2", "a-n3")) }
		}
		transfer := func() { a.must(a.Transfer(a.ctx, "")) }
		for _, c := range []struct {
			key     string
			halfway func()
			late    time.Duration
		}{
			{"undisturbed", func() {}, time.Second},
			{"transfer", transfer, time.Second},
			{"kill", a.killLeader, time.Second},
			{"clocks-ahead", jump(24 * time.Hour), time.Second},
			{"clocks-behind", jump(-48 * time.Hour), time.Second},
			{"clocks-ahead-and-transfer", func() { jump(72 * time.Hour)(); transfer() }, time.Second},
		} {
			due := a.putExpiring(c.key, ttl)
			time.Sleep(ttl / 2)
			c.halfway()
			a.wantExpiry(c.key, due, c.late)
		}

		t.Log("the time during which all voters are stopped does not count, but the time before it does")
		due := a.putExpiring("restart", ttl)
		time.Sleep(ttl / 2)
		a.must(a.kill(a.members...))
		time.Sleep(time.Minute)
		began := time.Now()
		a.startAll()
		a.must(a.awaitInSync(recoverTime))
		a.wantExpiry("restart", due.Add(time.Minute), time.Since(began)+time.Second)
	})
}

// If no key expires soon, the leader rarely writes the cluster time to the log. A new leader must
// therefore add the time that has passed on its own clock since the last entry.
func TestExpiry_LeaderChangesDoNotExtendALongTTL(t *testing.T) {
	t.Parallel()
	calm := plan{voters: 3, edit: func(c *agent.Config) { c.RaftMultiplier = 10 }} // fewer heartbeats to simulate
	withPair(t, calm, plan{}, func(t *testing.T, a, b *side) {
		b.must(b.stop(b.members[0]))
		due, idle := a.putExpiring("k", *longTTL), *longTTL/120 // just below the interval between two records
		time.Sleep(idle)
		a.must(a.Transfer(a.ctx, ""))
		time.Sleep(idle)
		name, _ := a.Leader(a.ctx)
		a.must(a.Kill(a.ctx, name))
		a.wantExpiry("k", due, time.Second)
	})
}

func TestExpiry_ReachesWatchersAndRemoteSites(t *testing.T) {
	t.Parallel()
	const ttl = 5 * time.Second
	withPair(t, withAllRoles, plan{}, func(t *testing.T, a, _ *side) {
		ctx, cancel := context.WithCancel(a.ctx)
		defer cancel()
		a.kv = a.only("a-n1", "")
		a.putExpiring("k", ttl)
		written, events := a.wantTTL("k", ttl), map[string]chan client.Event{}
		for _, name := range []string{"a-n2", "a-e1", "a-y1"} {
			api, seen := a.only(name, ""), make(chan client.Event, 16)
			events[name] = seen
			go func() {
				_ = api.Watch(ctx, "k", client.Start{From: written.ModifyRevision + 1}, func(e client.Event) error {
					if e.Op != client.OpSync {
						seen <- e
					}
					return nil
				})
			}()
			time.Sleep(time.Second)
			due := time.Now().Add(ttl)
			renewed, _, err := api.Renew(ctx, "k")
			if err != nil || renewed.ModifyRevision != written.ModifyRevision || renewed.Expires.Sub(due).Abs() > 100*time.Millisecond {
				t.Errorf("a renewal at %s: %+v, %v", name, renewed, err)
			}
			rec, _, err := api.Get(ctx, "k", client.Consistent())
			if err != nil || rec.TTL != ttl || rec.Expires.Equal(renewed.Expires) == a.member(name).Edge {
				t.Errorf("a read at %s: %+v, %v", name, rec, err)
			}
		}

		t.Log("writing the same again is a renewal too, and a site that is cut off keeps the key")
		due := a.putExpiring("k", ttl)
		a.net.Block(apart(a.members[:3], a.members[3:]))
		a.wantExpiry("k", due, time.Second)
		for _, m := range a.members[3:] {
			api := a.only(m.Name, "")
			if _, meta, err := api.Get(ctx, "k"); err != nil || meta.Staleness < ttl {
				t.Errorf("a read at %s: staleness %v, %v", m.Name, meta.Staleness, err)
			}
			_, _, err := api.Get(ctx, "k", client.MaxStale(ttl))
			wantError(t, err, command.ErrTooStale, "")
			if _, _, err := api.Renew(ctx, "k"); err == nil {
				t.Errorf("%s has renewed the key", m.Name)
			}
		}
		a.net.Block(nil)
		a.must(a.awaitInSync(recoverTime))
		for name, seen := range events {
			a.await(func() string { return unless(len(seen) > 0, "the watcher at %s has seen nothing", name) })
			if e := <-seen; e.Op != client.OpDelete || !e.Expired() {
				t.Errorf("the first event at %s is %+v", name, e)
			}
			changes, _, err := a.only(name, "").History(ctx, "k", client.Span{})
			got := map[client.Op]bool{}
			for _, c := range changes {
				got[c.Op] = c.Expired()
			}
			if err != nil || len(changes) != 2 || !got[client.OpDelete] || got[client.OpPut] {
				t.Errorf("the history at %s is %+v, %v", name, changes, err)
			}
		}
	})
}

func TestExpiry_StartsAgainWhenAKeyIsWrittenBack(t *testing.T) {
	t.Parallel()
	const ttl = 10 * time.Second
	withPair(t, withLearner, plan{}, func(t *testing.T, a, _ *side) {
		a.kv = a.only("a-n1", "")
		a.putExpiring("k", ttl)
		written := a.wantTTL("k", ttl)
		time.Sleep(ttl / 2)
		snapshot, err := a.Save(a.ctx)
		a.must(err)
		var exported client.Pair
		_, err = a.kv.Export(a.ctx, "", func(p client.Pair) error { exported = p; return nil })
		a.must(err)
		undo := func() error {
			_, _, err := a.kv.Undo(a.ctx, "k", client.UndoOptions{Revision: written.ModifyRevision, Force: true})
			return err
		}
		for _, c := range []struct {
			name string
			run  func() error
		}{
			{"move", func() error {
				_, _, copyErr := a.kv.Copy(a.ctx, "k", "copy", client.CopyOptions{})
				a.write("k")
				time.Sleep(ttl / 2)
				_, _, err := a.kv.Move(a.ctx, "copy", "k", client.CopyOptions{})
				return errors.Join(copyErr, err)
			}},
			{"undo of the expiry", undo},
			{"undo of a write that removed the TTL", func() error { a.write("k=1"); return undo() }},
			{"import", func() error {
				_, err := a.kv.Import(a.ctx, func(yield func(client.Pair, error) bool) { yield(exported, nil) }, client.ImportOptions{})
				return err
			}},
			{"restore", func() error { return a.Restore(a.ctx, snapshot) }},
			{"restore over another deadline", func() error { a.putExpiring("k", 3*time.Second); return a.Restore(a.ctx, snapshot) }},
		} {
			t.Log(c.name)
			a.must(c.run())
			const requestTime = 500 * time.Millisecond // the TTL has started during the last request
			due := time.Now().Add(ttl - requestTime)
			a.wantTTL("k", ttl)
			a.wantExpiry("k", due, requestTime+time.Second)
		}
		a.must(a.awaitInSync(recoverTime))
	})
}

func TestExpiry_OfAMirroredKeyWaitsForItsSourceOrTheRelease(t *testing.T) {
	t.Parallel()
	const ttl = 20 * time.Second
	withPair(t, plan{}, plan{}, func(t *testing.T, a, b *side) {
		b.putExpiring("m/k", ttl) // the mirror takes over this key, which equals the source's
		a.putExpiring("m/k", ttl)
		job := jobTo(command.JobMirror, "m", b.at("m/"))
		job.Replace = true
		a.begin(job)
		a.putExpiring("m/gone", ttl)
		for range 9 { // renewals are not mirrored
			a.putExpiring("m/k", ttl)
			time.Sleep(ttl / 4)
			b.wantTTL("m/k", ttl)
		}
		b.awaitKeys("m/k=1")
		mirrors, err := b.kv.Mirrors(b.ctx)
		b.must(err)
		due := time.Now().Add(ttl)
		b.must(b.kv.ReleaseMirror(b.ctx, mirrors[0].ID))
		b.wantExpiry("m/k", due, 2*time.Second)
	})
}

// entriesDuring returns the number of log entries that the leader applies in the given time.
func (s *side) entriesDuring(d time.Duration) uint64 {
	name, _ := s.Leader(s.ctx)
	applied := func() uint64 {
		status, _, err := s.only(name, "").ReplicaStatus(s.ctx)
		s.must(err)
		return status.AppliedIndex
	}
	before := applied()
	time.Sleep(d)
	return applied() - before
}

func TestExpiry_NeedsLogEntriesOnlyWhileAVoterCannotKeepTheTime(t *testing.T) {
	t.Parallel()
	const ttl = 50 * time.Second
	withPair(t, plan{voters: 3}, plan{}, func(t *testing.T, a, _ *side) {
		due := a.putExpiring("k", ttl)
		for range 2 {
			time.Sleep(5 * time.Second)
			if n := a.entriesDuring(10 * time.Second); n != 0 {
				t.Errorf("an idle cluster has written %d entries", n)
			}
			a.must(a.kill(a.members...))
			time.Sleep(time.Minute)
			due = due.Add(time.Minute)
			a.startAll()
		}
		const election = 2 * time.Second
		a.wantExpiry("k", due, 2*(election+time.Second))

		a.putExpiring("k", ttl)
		time.Sleep(5 * time.Second)
		leader, _ := a.Leader(a.ctx)
		a.must(a.kill(a.members[(slices.Index(a.members, a.member(leader))+1)%len(a.members)]))
		if n := a.entriesDuring(10 * time.Second); n < 10 {
			t.Errorf("the leader has written only %d entries while a voter was down", n)
		}
	})
}
