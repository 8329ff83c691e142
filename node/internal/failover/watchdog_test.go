package failover

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/nodestatus"
	"github.com/holdfast-db/holdfast/internal/peerproto"
	"github.com/holdfast-db/holdfast/node/internal/core"
	"github.com/holdfast-db/holdfast/node/internal/coretest"
)

// replicate lets time pass in which n2 and n3 respond and have the whole log, except that change alters the progress of n3.
func replicate(n *coretest.Node, d time.Duration, change func(*peerproto.Replication)) {
	for end := time.Now().Add(d); time.Now().Before(end); synctest.Sleep(n.Beat()) {
		for _, id := range []string{"n2", "n3"} {
			r := peerproto.Replication{Term: 1, Index: n.Raft.LastIndex()}
			if id == "n3" {
				change(&r)
			}
			n.Transport.Progress.Set(id, r)
			n.Transport.Links.Set(id, nodestatus.Link{Connected: true, LastContact: time.Now()})
		}
	}
}

func stuck(r *peerproto.Replication) { r.Index = 1 }

func TestWatchdog_ReconnectsAndThenRestartsStalledMember(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		n.Spawn(l.Watchdog.Run)
		replicate(n, 3*time.Second, stuck)
		coretest.Equal(t, "early steps", l.Watchdog.Steps.Load(), 0)
		replicate(n, time.Second, stuck)
		coretest.Equal(t, "reconnected", n.Transport.Did("CloseStreamsTo"), []string{"n3"})
		coretest.Equal(t, "restarted early", n.Transport.Sent(peerproto.MethodRestart), nil)
		replicate(n, 4*time.Second, stuck)
		coretest.Equal(t, "restarted", n.Transport.Sent(peerproto.MethodRestart), []string{"n3"})
	})
}

func TestWatchdog_SparesMemberWhoseLagHasAnotherCause(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		n.Spawn(l.Watchdog.Run)
		synctest.Sleep(5 * time.Second)
		coretest.Equal(t, "steps for silent members", l.Watchdog.Steps.Load(), 0)
		replicate(n, 5*time.Second, func(r *peerproto.Replication) { r.Index, r.Busy = 1, true })
		coretest.Equal(t, "steps during a slow request", l.Watchdog.Steps.Load(), 0)
		replicate(n, 5*time.Second, func(r *peerproto.Replication) { r.Index, r.Failure = 1, "timeout" })
		coretest.Equal(t, "steps while requests are lost", l.Watchdog.Steps.Load(), 0)
		n.Report("n3", func(r *core.Report) { r.Disk = command.DiskFull })
		replicate(n, 5*time.Second, stuck)
		coretest.Equal(t, "steps for a full disk", l.Watchdog.Steps.Load(), 0)
	})
}

func TestWatchdog_SparesMemberThatAdvancesSlowly(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		n.Spawn(l.Watchdog.Run)
		for index := range n.Raft.LastIndex() {
			replicate(n, 2*time.Second, func(r *peerproto.Replication) { r.Index = index })
		}
		coretest.Equal(t, "steps", l.Watchdog.Steps.Load(), 0)
	})
}

func TestWatchdog_RestartsLeaderThatCommitsNothing(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		n.Raft.Uncommitted.Set(1)
		n.Spawn(l.Watchdog.Run)
		replicate(n, 4*time.Second, stuck)
		coretest.Equal(t, "reconnected", n.Transport.Did("CloseStreamsTo"), []string{"n2", "n3"})
		coretest.Equal(t, "early restarts", len(n.Fatal()), 0)
		replicate(n, 2*time.Second, stuck)
		coretest.Equal(t, "restarts", len(n.Fatal()), 1)
	})
}

func TestWatchdog_RestartsOnlyForTheLeaderAndAfterAStateTransfer(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		n.Follow("n2")
		coretest.Says(t, l.Watchdog.AnswerRestart(n.Ctx, "n3"), "only the leader")
		coretest.Is(t, l.Watchdog.AnswerRestart(n.Ctx, "n2"), coretest.ErrUnreachable)
		coretest.Equal(t, "restarts", len(n.Fatal()), 0)
	})
}

func TestWatchdog_KeepsItsLongestDelayDuringALongStall(t *testing.T) {
	coretest.Run(t, func(t *testing.T, _ *coretest.Node, l *Layer) {
		const stall = 5 * time.Hour
		for end := time.Now().Add(stall); time.Now().Before(end); synctest.Sleep(time.Minute) {
			l.Watchdog.observe("n3", 1, 1, true, time.Now(), 3*time.Second, func(string, int) {})
		}
		if steps := l.Watchdog.Steps.Load(); steps > uint64(stall/maxStepDelay)+10 {
			t.Errorf("the leader took %d steps in %v", steps, stall)
		}
	})
}
