package service

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-db/holdfast/node/internal/coretest"
)

func TestTimekeeper_CountsIdleTimeOnlyAfterTheLastCommand(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		l.Timekeeper.raftLog = n.Logs
		l.Timekeeper.Observe(n.Raft.LastIndex())
		synctest.Sleep(10 * time.Second)
		l.Cluster.Service.Confirm(n.Cfg.Clock.Monotonic(), time.Second)
		coretest.Equal(t, "idle time less the drift", l.Timekeeper.unrecordedTime(), 9990*time.Millisecond)
		n.Put("k", "v")
		coretest.Equal(t, "idle time with an unobserved command", l.Timekeeper.unrecordedTime(), 0)
	})
}
