package membership

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/nodestatus"
	"github.com/holdfast-db/holdfast/internal/peerproto"
	"github.com/holdfast-db/holdfast/node/internal/coretest"
)

func TestJoiner_MemberWithoutALeaderExitsOnlyIfItWasRemoved(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		n.Follow("")
		n.Transport.Respond(peerproto.MethodJoin, command.ErrWrongCluster)
		n.Spawn(l.Joiner.Run)
		synctest.Sleep(10 * time.Second)
		coretest.Says(t, n.Transport.Sent(peerproto.MethodJoin), "n2.test:8300 n3.test:8300")
		coretest.Must(t, n.Failure())
		n.Transport.Respond(peerproto.MethodJoin, command.ErrRemoved)
		synctest.Sleep(3 * time.Second)
		coretest.Is(t, n.Failure(), command.ErrRemoved)
	})
}

func TestJoiner_DroppedLearnerKeepsServingIfItsNameIsTaken(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		n.Apply(&command.MemberRemove{ID: n.ID})
		n.Transport.Respond(peerproto.MethodJoin, command.ErrNameInUse)
		n.Spawn(l.Joiner.Run)
		synctest.Sleep(3 * time.Second)
		coretest.Must(t, n.Failure())
		coretest.Says(t, n.Facts.RefusedBecause(), command.ErrNameInUse.Error())
	}, coretest.AsLearner)
}

func TestJoiner_MemberPromisesNothingToAnotherCluster(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		coretest.Is(t, l.Joiner.Accept(Promise{ClusterID: "other", Members: []command.Member{n.Cfg.Self}}), command.ErrWrongCluster)
	})
}

func TestJoiner_RemembersAnEarlierClusterUntilStartedAnyway(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		coretest.Must(t, n.Identity.SetPredecessor(nodestatus.Predecessor{Evidence: "l1 knows n1"}))
		coretest.Must(t, l.Joiner.RecallPredecessor())
		synctest.Sleep(predecessorWait)
		coretest.Says(t, l.Joiner.formCluster(n.Ctx, "", map[string]command.Member{n.ID: n.Cfg.Self}), "l1 knows n1")
		n.Cfg.StartAnyway = true
		coretest.Must(t, l.Joiner.RecallPredecessor())
		coretest.Equal(t, "evidence", n.Identity.Predecessor().Evidence, "")
	})
}
