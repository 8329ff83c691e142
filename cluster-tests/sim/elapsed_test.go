//go:build linux

package sim

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cluster-tests/fault"
	"github.com/holdfast-db/holdfast/cmd/holdfast/agent"
	"github.com/holdfast-db/holdfast/command"
)

// session creates a session with a TTL.
func (s *side) session(ttl time.Duration) string {
	s.t.Helper()
	id, _, err := s.kv.CreateSession(s.ctx, client.Session{TTL: ttl.String()})
	s.must(err)
	return id
}

func TestClusterTime_StandsStillWithoutAQuorum(t *testing.T) {
	t.Parallel()
	for _, survivor := range []string{"leader", "follower"} {
		withPair(t, plan{voters: 3}, plan{}, func(t *testing.T, a, _ *side) {
			leader, _ := a.Leader(a.ctx)
			followers := slices.DeleteFunc([]string{"a-n1", "a-n2", "a-n3"}, func(name string) bool { return name == leader })
			a.must(a.Kill(a.ctx, followers[0])) // it misses the writes, so only the survivor can win
			a.kv = a.only(leader, "")
			id := a.session(2 * time.Second)
			a.putExpiring("k", 4*time.Second)
			time.Sleep(200 * time.Millisecond)
			if survivor == "leader" {
				a.must(a.Kill(a.ctx, followers[1]))
			} else {
				a.must(a.Kill(a.ctx, leader))
				a.kv = a.only(followers[1], "")
			}
			time.Sleep(20 * time.Second)
			a.must(a.Start(a.ctx, followers[0]))
			a.await(func() string {
				_, _, err := a.kv.Put(a.ctx, "other", nil)
				return unless(err == nil, "writes fail: %v", err)
			})
			time.Sleep(time.Second)
			_, _, keyErr := a.kv.Renew(a.ctx, "k")
			_, _, sessionErr := a.kv.RenewSession(a.ctx, id)
			if err := errors.Join(keyErr, sessionErr); err != nil {
				t.Errorf("after an outage that the %s survived: %v", survivor, err)
			}
		})
	}
}

func TestClusterTime_StandsStillWhileTheLeadersPortIsBlocked(t *testing.T) {
	t.Parallel()
	withPair(t, plan{voters: 3}, plan{}, func(t *testing.T, a, _ *side) {
		leader, _ := a.Leader(a.ctx)
		followers := slices.DeleteFunc([]string{"a-n1", "a-n2", "a-n3"}, func(name string) bool { return name == leader })
		a.kv = a.only(followers[0], "")
		time.Sleep(3 * time.Second)
		a.putExpiring("k", 1500*time.Millisecond)
		a.must(a.SetGrey(a.ctx, []fault.Pair{{From: followers[0], To: leader}, {From: followers[1], To: leader}}, fault.Grey{PortBlocked: true}))
		_, _, err := a.kv.Renew(a.ctx, "k")
		a.must(err)
		a.must(a.SetGrey(a.ctx, nil, fault.Grey{}))
	})
}

func TestSession_ExpiresDespiteRepeatedElections(t *testing.T) {
	t.Parallel()
	restartLeader := func(a *side) {
		name, _ := a.Leader(a.ctx)
		a.must(a.Kill(a.ctx, name))
		a.must(a.Start(a.ctx, name))
	}
	for name, c := range map[string]struct {
		voters int
		elect  func(*side)
	}{
		"transfers":                  {3, func(a *side) { a.must(a.Transfer(a.ctx, "")) }},
		"kills":                      {3, restartLeader},
		"restarts of the only voter": {1, restartLeader},
	} {
		withPair(t, plan{voters: c.voters}, plan{}, func(t *testing.T, a, _ *side) {
			const ttl = 5 * time.Second
			dead, live := a.session(ttl), a.session(ttl)
			for round := range 14 {
				c.elect(a)
				a.must(a.awaitInSync(recoverTime))
				if round%2 == 0 {
					if _, _, err := a.kv.RenewSession(a.ctx, live); err != nil {
						t.Fatalf("%s: renewal in round %d: %v", name, round, err)
					}
				}
				time.Sleep(2 * time.Second)
			}
			if _, _, err := a.kv.Session(a.ctx, dead, client.Consistent()); !errors.Is(err, command.ErrSessionNotFound) {
				t.Errorf("%s: a session that was never renewed still exists: %v", name, err)
			}
		})
	}
}

func TestFullStore_AdmitsHeartbeatsAndReleases(t *testing.T) {
	t.Parallel()
	small := plan{voters: 3, edit: func(c *agent.Config) { c.MaxDataSize = 1 << 10 }}
	withPair(t, small, plan{}, func(t *testing.T, a, _ *side) {
		a.putExpiring("k", time.Minute)
		id := a.session(time.Minute)
		_, _, err := a.kv.Put(a.ctx, "lock", []byte("holder"), client.Acquire(id))
		a.must(err)
		_, _, err = a.kv.Put(a.ctx, "filler", make([]byte, 2<<10))
		a.must(err)
		for _, m := range a.members {
			a.kv = a.only(m.Name, "")
			a.putExpiring("k", time.Minute)
			_, _, err = a.kv.Put(a.ctx, "k", []byte("2"), client.TTL(time.Minute)) // like a new timestamp
			a.must(err)
			for key, value := range map[string]string{"k": "longer", "new": "1"} {
				_, _, err = a.kv.Put(a.ctx, key, []byte(value), client.TTL(time.Minute))
				wantError(t, err, command.ErrDataFull, "")
			}
		}
		_, _, err = a.kv.Put(a.ctx, "lock", []byte("a longer value"), client.Release(id))
		wantError(t, err, command.ErrDataFull, "")
		if ok, _, err := a.kv.Put(a.ctx, "lock", nil, client.Release(id)); !ok {
			t.Errorf("the lock was not released: %v", err)
		}
	})
}
