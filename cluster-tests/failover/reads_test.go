package failover

import (
	"testing"

	"github.com/holdfast-db/holdfast/cluster-tests/harness"
	"github.com/holdfast-db/holdfast/cluster-tests/history"
	"github.com/holdfast-db/holdfast/cluster-tests/workload"
)

func TestConsistentReads_NeverStaleAcrossLeaderChanges(t *testing.T) {
	t.Parallel()
	for _, s := range []harness.Scenario{harness.LeaderAndLearner, harness.LeadershipTransferred} {
		t.Run(s.Promise, func(t *testing.T) {
			c := harness.StartCluster(t, harness.ThreeSites)
			w := c.Load()
			defer w.Stop()
			w.AwaitWrites(100)
			s.Disturb(c, w)
			w.Check()
		})
	}
}

// Every test under load checks the staleness that replicas report. This test targets it by pausing
// and partitioning a learner while clients read with max_stale.
func TestStaleReads_RespectReportedAndRequestedStaleness(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, harness.ThreeSites)
	w := c.Load()
	defer w.Stop()
	w.AwaitWrites(100)
	harness.PauseLearnerAndLeader(c, w)
	c.CutOff("east")
	w.AwaitWrites(100)
	crowd := w.StaleReadBurst(c.Node("e1"))
	c.Heal()
	crowd()
	w.AwaitReads(c.Node("e1"), 30)
	w.Check()
	bounded := 0
	for _, o := range w.Env.History.Ops(w.Register.Name()) {
		if read, ok := o.In.(workload.Read); ok && read.MaxStale > 0 && o.Outcome == history.Decided {
			bounded++
		}
	}
	if bounded < 100 {
		t.Errorf("%d bounded reads were answered", bounded)
	}
}
