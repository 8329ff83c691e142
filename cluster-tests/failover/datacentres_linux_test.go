package failover

import (
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/cluster-tests/harness"
	"github.com/holdfast-db/holdfast/cluster-tests/workload"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

func TestThreeDataCentres_LoseNoWriteWithAnyOfThem(t *testing.T) {
	long.LeaveToSoak(t)
	t.Parallel()
	c := harness.StartInThreeDataCentres(t, 30*time.Millisecond)
	w := c.Load(workload.NewSet())
	for _, ofLeader := range []bool{true, false} {
		w.AwaitWrites(20)
		lost := c.WaitLeader()
		if !ofLeader {
			lost = harness.Without(c.Voters(), lost)[0]
		}
		restore := c.LoseDataCentre(lost)
		for _, n := range c.Others(lost) {
			c.AwaitAck(n, "after/"+n.Name, time.Now(), time.Minute)
		}
		w.AwaitWrites(20)
		restore()
		c.WaitReady(lost)
	}
	w.Check()
}
