package teams_test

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
	"github.com/holdfast-db/holdfast/internal/testutil/agenttest"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

// cluster is a world with the client of an administrator.
type cluster struct {
	*agenttest.World
	admin *client.Client
}

// withTeams runs a test with three voters whose shared resources are small. Team a uses a follower, and
// team b any node.
func withTeams(t *testing.T, test func(s *cluster, a, b *client.Client)) {
	t.Parallel()
	agenttest.Simulate(t, func(w *agenttest.World) {
		w.Configure = func(c *agent.Config) {
			c.ACL, c.OnceBytes, c.SessionBytes, c.OnceRetention = agent.ACL{Enabled: true, Allow: true}, 1<<20, 1<<20, time.Minute
			c.History.Bytes = 16 << 20
		}
		w.BootstrapAt(w.StartHome(3))
		s := &cluster{World: w}
		s.admin = s.as(w.Token)
		team := func(root string) string {
			token, _, err := s.admin.PutToken(s.Ctx, client.Token{Root: root})
			s.Must(err)
			return token.SecretID
		}
		follower := w.Voters[(slices.Index(w.Voters, w.Leader())+1)%len(w.Voters)]
		test(s, follower.As(team("a/")), s.as(team("b/")))
	})
}

// as returns a client of all voters.
func (s *cluster) as(token string) *client.Client {
	cfg := client.Config{HTTP: s.HTTP, Token: token}
	for _, h := range s.Voters {
		cfg.Addresses = append(cfg.Addresses, h.Config.HTTP)
	}
	c, err := client.New(cfg)
	s.Must(err)
	return c
}

// killLeader kills the leader, and restarts it after the others have had time for an election.
func (s *cluster) killLeader() {
	leader := s.Leader()
	leader.KillProcess()
	time.Sleep(3 * time.Second)
	agenttest.Stop(leader)
	s.Start(leader)
}

func (s *cluster) wantError(err, want error, text string) {
	s.Helper()
	if !errors.Is(err, want) || !strings.Contains(err.Error(), text) {
		s.Errorf("%v, want %v with %q", err, want, text)
	}
}

func (s *cluster) usageOf(r accounting.Resource) command.ResourceUsage {
	s.Helper()
	u, _, err := s.admin.Usage(s.Ctx)
	s.Must(err)
	return u.Resources[slices.IndexFunc(u.Resources, func(o command.ResourceUsage) bool { return o.Name == r.String() })]
}

func (s *cluster) wantScarce(r accounting.Resource) {
	s.Helper()
	if u := s.usageOf(r); u.Ratio() < accounting.ScarceAt || u.Ratio() > 1 || u.Owners[0].Root != "a/" {
		s.Errorf("got %+v", u)
	}
}

func TestShares_KeepRoomForOtherTeamsAcrossLeaders(t *testing.T) {
	long.Skip(t)
	long.LeaveToSoak(t)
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
			withTeams(t, func(s *cluster, a, b *client.Client) {
				var err error
				for i := 0; i < 1000 && err == nil; i++ {
					err = use(s.Ctx, a, i)
				}
				s.wantError(err, accounting.ShareExceeded(r, 0, 0), command.OverShare)
				s.wantScarce(r)
				s.Must(errors.Join(use(s.Ctx, b, 0), use(s.Ctx, s.admin, 0), use(s.Ctx, a, 0))) // the last one is a retry
				second, _, err := s.admin.PutToken(s.Ctx, client.Token{Root: "a/"})
				s.Must(err)
				s.wantError(use(s.Ctx, s.as(second.SecretID), 0), accounting.ShareExceeded(r, 0, 0), command.OverShare)
				before := s.usageOf(r)
				s.killLeader()
				s.wantError(use(s.Ctx, a, -1), accounting.ShareExceeded(r, 0, 0), command.OverShare)
				if after := s.usageOf(r); after.Used != before.Used {
					s.Errorf("one leader has counted %+v, and the next %+v", before, after)
				}
				time.Sleep(90 * time.Second)
				if u := s.usageOf(r); u.Ratio() >= 0.5 || (r == accounting.ResourceSessions && len(u.Owners) > 0) {
					s.Errorf("after the expiry: %+v", u)
				}
				s.Must(use(s.Ctx, a, -1))
			})
		})
	}
}

func TestShares_KeepTheSessionsOfADeletedTokenWithItsTeam(t *testing.T) {
	withTeams(t, func(s *cluster, a, _ *client.Client) {
		_, _, createErr := a.CreateSession(s.Ctx, client.Session{})
		token, _, err := a.Token(s.Ctx, "self")
		s.Must(errors.Join(createErr, err))
		_, err = s.admin.DeleteToken(s.Ctx, token.AccessorID)
		s.Must(err)
		s.killLeader()
		if u := s.usageOf(accounting.ResourceSessions); u.Owners[0].Root != "a/" {
			s.Errorf("got %+v", u)
		}
	})
}

func TestShares_SlowDownATeamThatDisplacesRecentHistory(t *testing.T) {
	long.Skip(t)
	long.LeaveToSoak(t)
	withTeams(t, func(s *cluster, a, b *client.Client) {
		flood := func() (writes int) {
			for end := time.Now().Add(time.Minute); writes < 200 && time.Now().Before(end); writes++ {
				_, _, err := a.Put(s.Ctx, "state", make([]byte, 100_000+writes))
				s.Must(err)
			}
			return writes
		}
		_, good, err := b.Put(s.Ctx, "config", []byte("good"))
		s.Must(err)
		flood()
		s.wantScarce(accounting.ResourceHistory)
		_, _, err = a.Put(s.Ctx, "heartbeat", nil, client.TTL(2*time.Second))
		s.Must(err)
		began := time.Now()
		for i := range 3 {
			res, _, err := a.Txn(s.Ctx, []client.TxnOp{{Verb: command.VerbRenew, Key: "heartbeat"}, {Verb: command.VerbSet, Key: "state", Value: make([]byte, 100_000+i)}})
			if err != nil || !res.OK {
				s.Fatalf("a heartbeat in a large transaction got %+v, %v", res, err)
			}
		}
		if took := time.Since(began); took < time.Second {
			s.Errorf("a short TTL has let three large writes through in %v", took)
		}
		time.Sleep(5 * time.Second)
		_, _, err = b.Get(s.Ctx, "config", client.AtRevision(good.Index, 0))
		s.Must(err)
		time.Sleep(5 * time.Minute)
		if flood() < 200 {
			s.Error("the team is slowed down although no other has written recently")
		}
	})
}

func TestQuota_LimitsTheBytesPerHour(t *testing.T) {
	withTeams(t, func(s *cluster, a, b *client.Client) {
		_, err := s.admin.SetQuota(s.Ctx, "{site}/", command.QuotaLimits{MaxBytesPerHour: 2500})
		s.Must(err)
		put := func(c *client.Client, value string) error {
			_, _, err := c.Put(s.Ctx, "k", []byte(strings.Repeat(value, 1000)), client.TTL(time.Hour))
			return err
		}
		id, _, err := a.CreateSession(s.Ctx, client.Session{})
		s.Must(err)
		_, _, err = a.Put(s.Ctx, "lock", nil, client.Acquire(id))
		s.Must(errors.Join(err, put(a, "1"), put(a, "2"), put(b, "1")))
		s.wantError(put(a, "3"), command.ErrQuotaExceeded, "per hour")
		s.Must(put(a, "2"))                                      // a heartbeat
		_, _, err = a.Renew(s.Ctx, "k", client.TTL(2*time.Hour)) // this stores the value again
		s.wantError(err, command.ErrQuotaExceeded, "per hour")
		_, _, err = a.Put(s.Ctx, "lock", make([]byte, 5000), client.Release(id))
		s.wantError(err, command.ErrQuotaExceeded, "per hour")
		_, _, releaseErr := a.Put(s.Ctx, "lock", make([]byte, 1000), client.Release(id))
		_, _, adminErr := s.admin.Put(s.Ctx, "a/repaired", make([]byte, 1000))
		s.Must(errors.Join(releaseErr, adminErr))
		s.killLeader()
		s.wantError(put(a, "3"), command.ErrQuotaExceeded, "per hour")
	})
}
