package replica

import (
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/peerproto"
	"github.com/holdfast-db/holdfast/node/internal/core"
	"github.com/holdfast-db/holdfast/node/internal/coretest"
)

func TestBeforeAppend_RefusesEntriesUntilTheLeaderHasTheLearnersRevision(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		leader, _ := newPeer(t, n)
		n.Put("k", "v")
		done := coretest.Go(func() error { return l.Verifier.BeforeAppend("n2", n.Raft.CurrentTerm()) })
		coretest.Equal(t, "requests admitted", len(done), 0)
		leader.Put("k", "v")
		coretest.Must(t, <-done)
	}, coretest.AsLearner)
}

func TestBeforeAppend_RecognizesALostWriteByItsTimeAfterCompaction(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		revision, now := n.Put("k", "lost"), time.Now()
		n.Transport.Respond(peerproto.MethodLineage, command.ErrCompacted)
		n.Transport.Respond(peerproto.MethodOrigins, core.Origins{Outages: command.Outages{
			{Revision: revision - 1, From: now.Add(-time.Hour).UnixNano(), Until: now.Add(time.Hour).UnixNano()},
		}})
		coretest.Is(t, l.Verifier.BeforeAppend("n2", n.Raft.CurrentTerm()), command.ErrAhead)
		coretest.Is(t, n.Facts.FencedOff(), command.ErrAhead)
	}, coretest.AsLearner)
}

func TestAnswerOffer_AcceptsOnlyTheLeadersMatchingLineage(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		own := reportOf(n).Lineage
		coretest.Must(t, coretest.Err(l.Verifier.AnswerOffer("n3", own[:])))
		coretest.Must(t, coretest.Err(l.Verifier.AnswerOffer("n2", make([]byte, len(own)))))
		coretest.Is(t, l.Verifier.BeforeAppend("n2", n.Raft.CurrentTerm()), coretest.ErrUnreachable)
		coretest.Must(t, coretest.Err(l.Verifier.AnswerOffer("n2", own[:])))
		coretest.Must(t, l.Verifier.BeforeAppend("n2", n.Raft.CurrentTerm()))
	}, coretest.AsLearner)
}
