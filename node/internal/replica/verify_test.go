package replica

import (
	"bytes"
	"context"
	"testing"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/peerproto"
	"github.com/holdfast-db/holdfast/node/internal/core"
	"github.com/holdfast-db/holdfast/node/internal/coretest"
)

// newPeer returns a node with the same history as n, which responds to all requests of n for lineages and state transfers.
func newPeer(t *testing.T, n *coretest.Node) (*coretest.Node, *Layer) {
	peer, l := coretest.New[Layer](t, func(p *coretest.Node) { p.Cfg.Self = n.Cfg.Self })
	n.Transport.Handle(peerproto.MethodLineage, func(ctx context.Context, to string, req []byte) ([]byte, error) { return l.Verifier.AnswerLineage(req) })
	n.Transport.Respond(peerproto.MethodOrigins, core.Origins{})
	n.Transport.OnFetch.Set(func(ctx context.Context, to string, req []byte) ([]byte, error) {
		var b bytes.Buffer
		err := l.Transfers.ServeTransfer(ctx, n.Self(), req, &b)
		return b.Bytes(), err
	})
	return peer, l
}

// reportOf describes a node's current state.
func reportOf(n *coretest.Node) core.Report {
	r := core.Report{Revision: n.Store.Revision(), LastIndex: n.Raft.LastIndex()}
	r.Applied, _ = n.Store.Applied()
	r.Lineage, _ = n.Store.LineageAt(r.Revision)
	return r
}

func TestVerifier_BlamesAMemberOnlyWithAMajorityOfVoters(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		n.SetMember(coretest.Learner("l1", "east"))
		right, wrong := reportOf(n), reportOf(n)
		wrong.Lineage[0]++
		coretest.Equal(t, "learner", l.Verifier.RecordReport("l1", right, 0), core.Equal)
		coretest.Equal(t, "with only a learner's support", l.Verifier.RecordReport("n2", wrong, 0), core.Disputed)
		l.Verifier.RecordReport("n3", right, 0)
		coretest.Equal(t, "with a voter's support", l.Verifier.RecordReport("n2", wrong, 0), core.Differs)
	})
}

func TestVerifier_NoticesThatTheSameEntriesGaveFewerRevisions(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		r := reportOf(n)
		n.Put("k", "v")
		coretest.Equal(t, "a member that lags", l.Verifier.compare(r), core.Equal)
		r.Applied++
		coretest.Equal(t, "a member that skipped the write", l.Verifier.compare(r), core.Differs)
	})
}

func TestVerifier_IgnoresAVerdictOnAStateThatHasBeenReplaced(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		n.Follow("n2")
		earlier := reportOf(n)
		earlier.Lineage[0]++
		coretest.Must(t, l.Verifier.ApplyComparison(earlier, core.Differs))
		coretest.Must(t, l.Guard.StateError())
	})
}

func TestVerifier_TrustsANewLeadersStateUnlessAMajorityHasRejectedIt(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		n.Follow("n2")
		for verdict, want := range map[core.Comparison]error{core.Disputed: nil, core.Differs: command.ErrDiverged} {
			coretest.Must(t, l.Verifier.ApplyComparison(reportOf(n), verdict))
			coretest.Is(t, l.Guard.StateError(), command.ErrDiverged)
			l.Verifier.TrustOwnState()
			coretest.Is(t, l.Guard.StateError(), want)
		}
	})
}

func TestVerifier_ComparesALearnerOnceAfterEachStartOfAVoter(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		leader, _ := newPeer(t, n)
		coretest.Must(t, l.Verifier.CheckWithLeader(t.Context(), "n2"))
		n.Put("k", "lost")
		leader.Put("k", "after the rollback")
		coretest.Must(t, l.Verifier.CheckWithLeader(t.Context(), "n2"))
		l.Verifier.VoterStarted()
		coretest.Is(t, l.Verifier.CheckWithLeader(t.Context(), "n2"), command.ErrDiverged)
	}, coretest.AsLearner)
}
