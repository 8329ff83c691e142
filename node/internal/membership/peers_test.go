package membership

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

// runOfN2 returns the handshake of one run of n2, whose log ends at index.
func runOfN2(incarnation string, starts, index uint64) command.Hello {
	return command.Hello{ID: "n2", Name: "n2", RaftAddr: "n2.test:8300", Incarnation: incarnation, Starts: starts, LastIndex: index, Applied: index}
}

func TestPeers_RejectsARevertedDiskForGood(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		coretest.Must(t, l.Peers.Check(runOfN2("a", 1, 100)))
		coretest.Is(t, l.Peers.Check(runOfN2("b", 2, 99)), command.ErrWentBack)
		coretest.Is(t, l.Peers.Check(runOfN2("c", 3, 200)), command.ErrWentBack)
	})
}

func TestPeers_RejectsASecondRunWithTheSameStartCount(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		coretest.Must(t, l.Peers.Check(runOfN2("a", 1, 100)))
		coretest.Must(t, l.Peers.Check(runOfN2("a", 1, 100)))
		coretest.Is(t, l.Peers.Check(runOfN2("b", 1, 100)), command.ErrWentBack)
	})
}

func TestPeers_DoesNotTakeALateHandshakeForARevert(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		current := runOfN2("b", 2, 100)
		n.Transport.Hellos.Set(current.RaftAddr, current)
		coretest.Must(t, l.Peers.Check(current))
		coretest.Is(t, l.Peers.Check(runOfN2("a", 1, 90)), command.ErrPeer)
		coretest.Must(t, l.Peers.Check(runOfN2("c", 3, 100)))
	})
}

func TestPeers_LearnerLeavesARevertedVoterToTheVoters(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		coretest.Must(t, l.Peers.Check(runOfN2("a", 1, 100)))
		coretest.Must(t, l.Peers.Check(runOfN2("b", 2, 50)))
	}, coretest.AsLearner)
}

func TestPeers_AcceptsOnlyKnownRunsWhileTheDiskIsStalled(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		coretest.Must(t, l.Peers.Check(runOfN2("a", 1, 100)))
		n.Disk.Status.Set(nodestatus.Disk{State: command.DiskStalled})
		coretest.Must(t, l.Peers.Check(runOfN2("a", 1, 100)))
		coretest.Says(t, l.Peers.Check(runOfN2("b", 2, 100)), "cannot verify")
	})
}

func TestPeers_ListsADroppedNodeWhileItKeepsCalling(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		caller := command.Hello{ID: "l1", Name: "l1", Site: "east", ClusterID: coretest.ClusterID}
		l.Peers.NoteIfDropped(caller)
		synctest.Sleep(droppedGrace)
		coretest.Equal(t, "after one call", l.Peers.DroppedNames(), nil)
		l.Peers.NoteIfDropped(caller)
		coretest.Equal(t, "after two calls", l.Peers.DroppedNames(), []string{"east/l1"})
		synctest.Sleep(droppedMemory + time.Second)
		coretest.Equal(t, "after it has stopped", l.Peers.DroppedNames(), nil)
	})
}

func TestPeers_DoesNotCountTheAskingVoterAsHavingData(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		n.Transport.Respond(peerproto.MethodPing, core.Pong{Disk: command.DiskOK})
		coretest.Equal(t, "with n1 and n2", l.Peers.majorityHasData(n.Ctx, "n3"), true)
		n.Disk.Status.Set(nodestatus.Disk{State: command.DiskFailed})
		coretest.Equal(t, "with only n2", l.Peers.majorityHasData(n.Ctx, "n3"), false)
	})
}
