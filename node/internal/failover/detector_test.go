package failover

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-db/holdfast/internal/peerproto"
	"github.com/holdfast-db/holdfast/node/internal/coretest"
)

// watchN2 makes the node follow n2 with its detector running. The result reports the leader's liveness.
func watchN2(n *coretest.Node, l *Layer) func(peerproto.Liveness) {
	n.Follow("n2")
	n.Spawn(l.Detector.Run)
	synctest.Sleep(0)
	return func(p peerproto.Liveness) {
		n.Transport.Watchers.Get("n2")(p)
		synctest.Sleep(0)
	}
}

// leaderless returns the view of a voter that has lost its leader, and has the same log as this node.
func leaderless(l *Layer) LeaderView {
	v := LeaderView{Term: l.Cluster.CurrentTerm(), Leaderless: true, Eligible: true}
	v.LastTerm, v.LastIndex = l.Cluster.LastEntry()
	return v
}

func TestFailureDetector_RecognizesEachKindOfFailure(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		tell := watchN2(n, l)
		for liveness, want := range map[peerproto.Liveness]bool{
			{Missed: silentBeats - 1}:                             false,
			{Missed: silentBeats}:                                 true,
			{Refused: true}:                                       true,
			{Replaced: true}:                                      true,
			{Reported: peerproto.Condition{Term: 1}}:              false, // sent before its election
			{Reported: peerproto.Condition{Term: 2}}:              true,
			{Reported: peerproto.Condition{Term: 2, Leads: true}}: false,
			{Reported: peerproto.Condition{Term: 2, Leads: true, Unfit: "no disk"}}: true,
		} {
			tell(liveness)
			view, err := l.Detector.AnswerAssessLeader("n3", LeaderView{})
			coretest.Must(t, err)
			coretest.Equal(t, fmt.Sprintf("leaderless after %+v", liveness), view.Leaderless, want)
		}
	})
}

func TestFailureDetector_ForcesOneElectionOnceAMajorityAgrees(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		tell := watchN2(n, l)
		n.Transport.Respond(peerproto.MethodAssessLeader, LeaderView{Term: 2})
		n.Transport.Respond(peerproto.MethodReserveTerm, []byte{1})
		tell(peerproto.Liveness{Refused: true})
		synctest.Sleep(5 * time.Second)
		coretest.Equal(t, "elections while n3 sees the leader", len(n.Transport.Did("InjectTimeoutNow")), 0)

		n.Transport.Respond(peerproto.MethodAssessLeader, leaderless(l))
		synctest.Sleep(5 * time.Second)
		coretest.Equal(t, "elections", len(n.Transport.Did("InjectTimeoutNow")), 1)
	})
}

func TestFailureDetector_ForcesNoElectionWithoutAReservation(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		tell := watchN2(n, l)
		n.Transport.Respond(peerproto.MethodAssessLeader, leaderless(l))
		n.Transport.Respond(peerproto.MethodReserveTerm, []byte{0})
		tell(peerproto.Liveness{Refused: true})
		synctest.Sleep(5 * time.Second)
		coretest.Says(t, n.Transport.Sent(peerproto.MethodReserveTerm), "n3")
		coretest.Equal(t, "elections", len(n.Transport.Did("InjectTimeoutNow")), 0)
		coretest.Equal(t, "the term is free for n3", reserves(t, l, "n3", leaderless(l)), true)
	})
}

func TestFailureDetector_EntersALaterLeaderlessTerm(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		n.Transport.Respond(peerproto.MethodAssessLeader, LeaderView{Term: 7, Leaderless: true})
		watchN2(n, l)(peerproto.Liveness{Refused: true})
		coretest.Equal(t, "source of the term", n.Transport.Did("InjectTerm"), []string{"n3"})
	})
}

func TestFailureDetector_IgnoresLateReportAboutFormerLeader(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		tell := watchN2(n, l)
		n.Follow("n3")
		synctest.Sleep(0)
		tell(peerproto.Liveness{Refused: true})
		coretest.Equal(t, "polled voters", n.Transport.Sent(peerproto.MethodAssessLeader), nil)
	})
}

func TestFailureDetector_RejectsRequestsOfLearners(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		n.SetMember(coretest.Learner("l1", "east"))
		coretest.Says(t, coretest.Err(l.Detector.AnswerAssessLeader("l1", leaderless(l))), "not a voter")
		coretest.Says(t, coretest.Err(l.Detector.AnswerReserveTerm("l1", leaderless(l))), "not a voter")
	})
}
