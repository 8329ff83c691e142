package failover

import (
	"testing"

	"github.com/holdfast-db/holdfast/cluster-tests/fault"
	"github.com/holdfast-db/holdfast/cluster-tests/harness"
	"github.com/holdfast-db/holdfast/internal/peerproto"
)

// The test imports the Debian package index through the learner w1, while successive leaders get a
// grey fault and the east site has the latency of a satellite link. The import must make progress
// under each fault.
func TestImport_ContinuesUnderGreyFaults(t *testing.T) {
	records, file := debianPackages(t)
	t.Parallel()
	l := harness.NewLab(t, harness.ThreeSites)
	l.Join("home", "east", 0, 0)
	l.Join("home", "west", 0, 0)
	grey := harness.NewGreyHosts(l, false)
	if !grey.HasGreyLinks() {
		t.Skipf("SKIPPED: %v", grey.Unsupported)
	}
	c := harness.StartCluster(t, harness.ThreeSites, harness.InLab(l))
	east := l.Links[0]
	east.Set(fault.Link{Delay: peerproto.MaxRoundTrip / 2})

	job := startImport(t, c, records, file, "w1")
	job.await(0.05)
	for i, step := range []struct {
		name    string
		grey    fault.Grey
		inbound bool
	}{
		{"large packets from the leader are lost", fault.Grey{MaxPacket: 1200}, false},
		{"the leader's port is blocked", fault.Grey{PortBlocked: true}, true},
		{"the leader sends 2 KB per second", fault.Grey{Rate: 2000}, false},
	} {
		leader := c.WaitLeader()
		var pairs []fault.Pair
		for _, n := range c.Others(leader) {
			p := fault.Pair{From: leader.Name, To: n.Name}
			if step.inbound {
				p.From, p.To = p.To, p.From
			}
			pairs = append(pairs, p)
		}
		c.Must(grey.SetGrey(t.Context(), pairs, step.grey))
		job.log(step.name)
		c.WaitLeader(harness.Without(c.Voters(), leader)...)
		job.log("another voter leads")
		job.await(0.2 * float64(i+1))
	}
	job.reach(1)
	c.Must(grey.SetGrey(t.Context(), nil, fault.Grey{}))
	east.Set(fault.Link{})
	job.log("healed")
	job.finish()
}
