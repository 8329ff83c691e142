package storage

import (
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/nodestatus"
	"github.com/holdfast-db/holdfast/internal/peerproto"
	"github.com/holdfast-db/holdfast/node/groupcommit"
	"github.com/holdfast-db/holdfast/node/internal/core"
	"github.com/holdfast-db/holdfast/node/internal/coretest"
)

// setDisk changes the state of the disk, and gives a running monitor the time to notice.
func setDisk(n *coretest.Node, state command.DiskState) {
	n.Disk.Status.Set(nodestatus.Disk{State: state})
	synctest.Sleep(2 * diskPeriod)
}

func withDisk(state command.DiskState) func(*core.Report) {
	return func(r *core.Report) { r.Disk = state }
}

func TestDiskMonitor_ReplacesALeaderWhoseDiskHangsWithoutRaft(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		n.Report("n3")
		n.Transport.OnTimeoutNow.Set(func(string) error { return nil })
		n.Transport.Respond(peerproto.MethodPing, core.Pong{Leader: "n3", Term: 2})
		n.Spawn(l.Disk.Run)
		setDisk(n, command.DiskStalled)
		coretest.Equal(t, "voters asked to lead", n.Transport.Did("TimeoutNow"), []string{"n3"})
		coretest.Equal(t, "muted", l.Disk.Muted(), true)
		coretest.Equal(t, "leader", l.Cluster.LeaderID(), "n3")
		coretest.Is(t, l.Disk.CheckWrite(groupcommit.Write{}), command.ErrNotLeader)
	})
}

func TestDiskMonitor_KeepsLeadingIfAllDisksAreDown(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		n.Report("n2", withDisk(command.DiskStalled))
		n.Report("n3", withDisk(command.DiskFailed))
		n.Spawn(l.Disk.Run)
		setDisk(n, command.DiskStalled)
		coretest.Equal(t, "muted", l.Disk.Muted(), false)
		coretest.Equal(t, "voters asked to lead", n.Transport.Did("TimeoutNow"), nil)
	})
}

func TestDiskMonitor_PutsARecoveredDiskOnProbation(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		n.Follow("n2")
		n.Spawn(l.Disk.Run)
		setDisk(n, command.DiskStalled)
		coretest.Is(t, l.Handover.Ineligible(), command.ErrNotLeader)
		setDisk(n, command.DiskOK)
		coretest.Must(t, l.Handover.Ineligible())
		coretest.Equal(t, "state", l.Disk.Disk().State, command.DiskUnsteady)
		synctest.Sleep(shortestProbation)
		coretest.Equal(t, "state after the probation", l.Disk.Disk().State, command.DiskOK)
	})
}

func TestDiskMonitor_NamesASuccessorAfterAFailedAppendHasDeposedIt(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		l.Disk.checkDisk(&diskHistory{}, l.Disk.Disk(), time.Now())
		n.Raft.Set(raft.Follower, 1, "")
		l.Disk.DiskFailed(io.ErrShortWrite)
		synctest.Sleep(time.Second)
		coretest.Equal(t, "voters asked to lead", n.Transport.Did("TimeoutNow"), []string{"n2", "n3"})
		coretest.Equal(t, "state", l.Disk.Disk().State, command.DiskFailed)
		coretest.Equal(t, "fatal errors", len(n.Fatal()), 0) // it keeps serving stale reads
	})
}

func TestDiskMonitor_LeavesASlowDiskOnlyForOneThatIsTwiceAsFast(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		n.Report("n2", func(r *core.Report) { r.DiskLatencyMS = 100 })
		for latency, want := range map[time.Duration]string{200 * time.Millisecond: "", 201 * time.Millisecond: "n2"} {
			coretest.Equal(t, "better voter", l.Disk.BetterDiskVoter(nodestatus.Disk{State: command.DiskSlow, Latency: latency}), want)
		}
	})
}

func TestDiskMonitor_RejectsAWriteForGoodOnlyIfNoVoterMayHaveSpace(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		setDisk(n, command.DiskFull)
		put := groupcommit.Write{Adds: true}
		coretest.Is(t, l.Disk.CheckWrite(put), command.ErrNotLeader) // no voter has reported yet
		synctest.Sleep(core.ReportGrace)
		coretest.Is(t, l.Disk.CheckWrite(put), command.ErrDiskFull)
		coretest.Must(t, l.Disk.CheckWrite(groupcommit.Write{Deletes: true}))
		n.Report("n2", withDisk(command.DiskSlow))
		coretest.Is(t, l.Disk.CheckWrite(put), command.ErrNotLeader)
	})
}
