//go:build linux

package sim

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
	"github.com/holdfast-db/holdfast/internal/testutil/simnet"
	"github.com/holdfast-db/holdfast/store/raftlog"
)

// idleCluster is a cluster with TLS in which nothing is written. It has the voters n1 to n3, and the
// learner e1 at another site.
type idleCluster struct {
	*side
	voters  []*member
	learner *member
}

func withIdleLearner(t *testing.T, roundTrip time.Duration, test func(*testing.T, idleCluster)) {
	synctest.Test(t, func(t *testing.T) {
		c, err := newCluster(plan{
			dir: t.TempDir(), voters: 3, logStore: raftlog.WAL, tls: true, sites: map[string]int{"east": 1},
			links: func(a, b *simnet.Host) simnet.Link {
				if a.Site != b.Site && a.Site != "" && b.Site != "" {
					return simnet.Link{Latency: roundTrip / 2}
				}
				return simnet.Link{Latency: 200 * time.Microsecond}
			},
			hardware: func(string) hardware { return hardware{} },
		})
		s := &side{Cluster: c, t: t, ctx: t.Context()}
		s.must(err)
		defer time.Sleep(time.Minute) // let idle connections time out
		defer func() { s.must(c.close()) }()
		s.startAll()
		s.must(c.awaitInSync(formTime))
		s.kv = s.as("")
		time.Sleep(30 * time.Second)
		test(t, idleCluster{s, c.members[:3], c.members[3]})
	})
}

func (c idleCluster) clientOf(m *member) *client.Client {
	kv, err := client.New(client.Config{Addresses: []string{m.cfg.AdvertiseHTTP}, HTTP: c.operator})
	c.must(err)
	return kv
}

// read lists the learner's keys, and returns the metadata of the response.
func (c idleCluster) read() client.Meta {
	_, meta, err := c.clientOf(c.learner).List(c.ctx, "", client.Stale())
	c.must(err)
	return meta
}

// health returns the leader, and its view of the learner.
func (c idleCluster) health() (leader *member, learner client.ServerHealth) {
	h, _, err := c.clientOf(c.voters[0]).Health(c.ctx)
	c.must(err)
	for _, s := range h.Servers {
		if s.Leader {
			leader = c.voters[slices.IndexFunc(c.voters, func(m *member) bool { return m.Name == s.Name })]
		} else if s.Name == c.learner.Name {
			learner = s
		}
	}
	return leader, learner
}

// within fails the test unless cond returns true within the limit.
func (c idleCluster) within(limit time.Duration, what string, cond func() bool) {
	c.t.Helper()
	for began := time.Now(); !cond(); time.Sleep(10 * time.Millisecond) {
		if time.Since(began) > limit {
			c.t.Fatalf("%s: not within %v", what, limit)
		}
	}
}

func TestIdleLearner_StaysWithinWANBudget(t *testing.T) {
	long.LeaveToSoak(t)
	const (
		limit  = 85 // MB a day
		window = time.Minute
		// Each write is a packet with IPv4 and TCP headers, including timestamps. A response also
		// acknowledges its request, so every second write causes a packet that carries no data.
		overhead = 52 + 52/2
	)
	for _, roundTrip := range []time.Duration{2 * time.Millisecond, 40 * time.Millisecond, 600 * time.Millisecond} {
		t.Run(roundTrip.String(), func(t *testing.T) {
			withIdleLearner(t, roundTrip, func(t *testing.T, c idleCluster) {
				time.Sleep(5 * time.Minute) // The connections that it used for joining close.
				writesBefore, bytesBefore := c.learner.host.WANTraffic()
				fresh := max(500*time.Millisecond, roundTrip) + 10*time.Millisecond
				for end := time.Now().Add(window); time.Now().Before(end); time.Sleep(170 * time.Millisecond) {
					// A proof is as old as its request.
					if m := c.read(); !m.KnownLeader || m.LastContact > fresh || !m.StalenessKnown || m.Staleness > fresh+roundTrip {
						t.Fatalf("the idle learner is not fresh: %+v", m)
					}
					if _, h := c.health(); !h.Healthy {
						t.Fatalf("the idle learner is not healthy: %+v", h)
					}
				}
				writes, bytes := c.learner.host.WANTraffic()
				writes, bytes = writes-writesBefore, bytes-bytesBefore
				perDay := float64(bytes+writes*overhead) / 1e6 * float64(24*time.Hour/window)
				t.Logf("%d writes and %d bytes in %v, or %.1f MB a day", writes, bytes, window, perDay)
				if perDay > limit {
					t.Errorf("an idle learner costs more than %d MB a day", limit)
				}
			})
		})
	}
}

func TestIdleLearner_CutLinkIsDetectedOnBothSides(t *testing.T) {
	withIdleLearner(t, 40*time.Millisecond, func(t *testing.T, c idleCluster) {
		c.net.Block(apart(c.voters, []*member{c.learner}))
		cut := time.Now()
		c.within(1100*time.Millisecond, "the leader finds the learner unhealthy", func() bool { _, h := c.health(); return !h.Healthy })
		c.within(3200*time.Millisecond-time.Since(cut), "both sides report the cut", func() bool {
			own, _, err := c.clientOf(c.learner).ReplicaStatus(c.ctx)
			c.must(err)
			_, seen := c.health()
			return own.Status == "cut-off" && !c.read().KnownLeader && seen.SerfStatus == "failed"
		})
		if m := c.read(); m.LastContact < time.Since(cut)-50*time.Millisecond {
			t.Errorf("the learner reports contact %v ago, %v after the cut", m.LastContact, time.Since(cut))
		}
	})
}

func TestIdleLearner_LosesLeaderThatCannotReplicateToIt(t *testing.T) {
	withIdleLearner(t, 40*time.Millisecond, func(t *testing.T, c idleCluster) {
		leader, _ := c.health()
		c.net.SetGrey(map[simnet.Direction]simnet.Grey{{From: leader.Name, To: c.learner.Name}: {PortBlocked: true}})
		c.within(9*time.Second, "the learner loses the leader", func() bool { return !c.read().KnownLeader })
	})
}

func TestIdleLearner_GetsNewsAtOnce(t *testing.T) {
	withIdleLearner(t, 40*time.Millisecond, func(t *testing.T, c idleCluster) {
		applied := func(limit time.Duration, what string, at *member) {
			_, written, err := c.clientOf(at).Put(c.ctx, "key", []byte(what))
			c.must(err)
			c.within(limit, "the learner applies a write "+what, func() bool { return c.read().Index >= written.Index })
		}
		leader, _ := c.health()
		applied(100*time.Millisecond, "at the leader", leader)

		time.Sleep(7 * time.Second)
		next := c.voters[(slices.Index(c.voters, leader)+1)%len(c.voters)]
		_, err := c.kv.TransferLeader(c.ctx, next.Name)
		c.must(err)
		applied(500*time.Millisecond, "at a new leader", next)

		time.Sleep(7 * time.Second)
		_, _, err = c.clientOf(c.learner).PauseReplica(c.ctx)
		c.must(err)
		c.within(800*time.Millisecond, "the leader sees the pause", func() bool {
			replicas, _, err := c.clientOf(next).Replicas(c.ctx)
			c.must(err)
			return replicas[0].Status == "paused"
		})
	})
}
