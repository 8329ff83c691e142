//go:build linux

package sim

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/agent"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/accounting"
)

// withTeams runs a test with three voters whose shared resources are small. The side's client is an
// administrator's. Team a uses a follower, and team b any node.
func withTeams(t *testing.T, scene func(t *testing.T, s *side, a, b *client.Client)) {
	t.Parallel()
	withPair(t, plan{voters: 3, edit: func(c *agent.Config) {
		c.ACL, c.OnceBytes, c.SessionBytes, c.OnceRetention = agent.ACL{Enabled: true, Allow: true}, 1<<20, 1<<20, time.Minute
		c.History = command.Retention{Age: time.Hour, Changes: 1_000_000, Bytes: 16 << 20}
	}}, plan{}, func(t *testing.T, s, _ *side) {
		s.tokens()
		team := func(root string) string {
			token, _, err := s.kv.PutToken(s.ctx, client.Token{Root: root})
			s.must(err)
			return token.SecretID
		}
		leader, _ := s.Leader(s.ctx)
		follower := s.members[slices.IndexFunc(s.members, func(m *member) bool { return m.Name != leader })]
		scene(t, s, s.only(follower.Name, team("a/")), s.as(team("b/")))
	})
}

func (s *side) usageOf(r accounting.Resource) command.ResourceUsage {
	s.t.Helper()
	u, _, err := s.kv.Usage(s.ctx)
	s.must(err)
	return u.Resources[slices.IndexFunc(u.Resources, func(o command.ResourceUsage) bool { return o.Name == r.String() })]
}

func (s *side) wantScarce(r accounting.Resource) {
	s.t.Helper()
	if u := s.usageOf(r); u.Ratio() < accounting.ScarceAt || u.Ratio() > 1 || u.Owners[0].Root != "a/" {
		s.t.Errorf("got %+v", u)
	}
}

func TestShares_KeepRoomForOtherTeamsAcrossLeaders(t *testing.T) {
	large := strings.Repeat("x", 2000)
	for r, use := range map[accounting.Resource]func(context.Context, *client.Client, int) error{
		accounting.ResourceResults: func(ctx context.Context, c *client.Client, i int) error {
			_, _, err := c.Increment(ctx, large, 1, client.IdempotencyKey(fmt.Sprint(i)))
			return err
		},
		accounting.ResourceSessions: func(ctx context.Context, c *client.Client, i int) error {
			_, _, err := c.CreateSession(ctx, client.Session{Name: large, TTL: "30s"}, client.IdempotencyKey(fmt.Sprint(i)))
			return err
		},
	} {
		t.Run(r.String(), func(t *testing.T) {
			withTeams(t, func(t *testing.T, s *side, a, b *client.Client) {
				var err error
				for i := 0; i < 1000 && err == nil; i++ {
					err = use(s.ctx, a, i)
				}
				wantError(t, err, accounting.ShareExceeded(r, 0, 0), command.OverShare)
				s.wantScarce(r)
				s.must(errors.Join(use(s.ctx, b, 0), use(s.ctx, s.kv, 0), use(s.ctx, a, 0))) // the last one is a retry
				second, _, err := s.kv.PutToken(s.ctx, client.Token{Root: "a/"})
				s.must(err)
				wantError(t, use(s.ctx, s.as(second.SecretID), 0), accounting.ShareExceeded(r, 0, 0), command.OverShare)
				before := s.usageOf(r)
				s.killLeader()
				wantError(t, use(s.ctx, a, -1), accounting.ShareExceeded(r, 0, 0), command.OverShare)
				if after := s.usageOf(r); after.Used != before.Used {
					t.Errorf("one leader has counted %+v, and the next %+v", before, after)
				}
				time.Sleep(90 * time.Second)
				if u := s.usageOf(r); u.Ratio() >= 0.5 || r == accounting.ResourceSessions && len(u.Owners) > 0 {
					t.Errorf("after the expiry: %+v", u)
				}
				s.must(use(s.ctx, a, -1))
			})
		})
	}
}

func TestShares_KeepTheSessionsOfADeletedTokenWithItsTeam(t *testing.T) {
	withTeams(t, func(t *testing.T, s *side, a, _ *client.Client) {
		_, _, createErr := a.CreateSession(s.ctx, client.Session{})
		token, _, err := a.Token(s.ctx, "self")
		s.must(errors.Join(createErr, err))
		_, err = s.kv.DeleteToken(s.ctx, token.AccessorID)
		s.must(err)
		s.killLeader()
		if u := s.usageOf(accounting.ResourceSessions); u.Owners[0].Root != "a/" {
			t.Errorf("got %+v", u)
		}
	})
}

func TestShares_SlowDownATeamThatDisplacesRecentHistory(t *testing.T) {
	withTeams(t, func(t *testing.T, s *side, a, b *client.Client) {
		flood := func() (writes int) {
			for end := time.Now().Add(time.Minute); writes < 200 && time.Now().Before(end); writes++ {
				_, _, err := a.Put(s.ctx, "state", make([]byte, 100_000+writes))
				s.must(err)
			}
			return writes
		}
		_, good, err := b.Put(s.ctx, "config", []byte("good"))
		s.must(err)
		flood()
		s.wantScarce(accounting.ResourceHistory)
		_, _, err = a.Put(s.ctx, "heartbeat", nil, client.TTL(2*time.Second))
		s.must(err)
		began := time.Now()
		for i := range 3 {
			res, _, err := a.Txn(s.ctx, []client.TxnOp{{Verb: command.VerbRenew, Key: "heartbeat"}, {Verb: command.VerbSet, Key: "state", Value: make([]byte, 100_000+i)}})
			if err != nil || !res.OK {
				t.Fatalf("a heartbeat in a large transaction got %+v, %v", res, err)
			}
		}
		if took := time.Since(began); took < time.Second {
			t.Errorf("a short TTL has let three large writes through in %v", took)
		}
		time.Sleep(5 * time.Second)
		_, _, err = b.Get(s.ctx, "config", client.AtRevision(good.Index, 0))
		s.must(err)
		if time.Sleep(5 * time.Minute); flood() < 200 {
			t.Error("the team is slowed down although no other has written recently")
		}
	})
}

func TestQuota_LimitsTheBytesPerHour(t *testing.T) {
	withTeams(t, func(t *testing.T, s *side, a, b *client.Client) {
		_, err := s.kv.SetQuota(s.ctx, "{site}/", command.QuotaLimits{MaxBytesPerHour: 2500})
		s.must(err)
		put := func(c *client.Client, value string) error {
			_, _, err := c.Put(s.ctx, "k", []byte(strings.Repeat(value, 1000)), client.TTL(time.Hour))
			return err
		}
		id, _, err := a.CreateSession(s.ctx, client.Session{})
		s.must(err)
		_, _, err = a.Put(s.ctx, "lock", nil, client.Acquire(id))
		s.must(errors.Join(err, put(a, "1"), put(a, "2"), put(b, "1")))
		wantError(t, put(a, "3"), command.ErrQuotaExceeded, "per hour")
		s.must(put(a, "2"))                                      // a heartbeat
		_, _, err = a.Renew(s.ctx, "k", client.TTL(2*time.Hour)) // this stores the value again
		wantError(t, err, command.ErrQuotaExceeded, "per hour")
		_, _, err = a.Put(s.ctx, "lock", make([]byte, 5000), client.Release(id))
		wantError(t, err, command.ErrQuotaExceeded, "per hour")
		_, _, releaseErr := a.Put(s.ctx, "lock", make([]byte, 1000), client.Release(id))
		_, _, adminErr := s.kv.Put(s.ctx, "a/repaired", make([]byte, 1000))
		s.must(errors.Join(releaseErr, adminErr))
		s.killLeader()
		wantError(t, put(a, "3"), command.ErrQuotaExceeded, "per hour")
	})
}

func TestSessionDestroy_ByAnyTokenFreesAConsulLockAfterItsDelay(t *testing.T) {
	withTeams(t, func(t *testing.T, s *side, a, _ *client.Client) {
		acquire := func(key string) (id string, ok bool) {
			id, _, err := a.CreateSession(s.ctx, client.Session{TTL: "1m", LockDelay: new(client.Duration(time.Second))})
			s.must(err)
			ok, _, err = a.Put(s.ctx, key, nil, client.Acquire(id))
			s.must(err)
			return id, ok
		}
		for key, destroyer := range map[string]*client.Client{"own": a, "other": s.kv} {
			id, _ := acquire(key)
			time.Sleep(time.Second)
			_, err := destroyer.DestroySession(s.ctx, id)
			s.must(err)
			time.Sleep(2 * time.Second)
			if _, ok := acquire(key); !ok {
				t.Errorf("%s: acquired is %v", key, ok)
			}
		}
	})
}
