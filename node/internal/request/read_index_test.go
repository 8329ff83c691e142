package request

import (
	"context"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/peerproto"
	"github.com/holdfast-db/holdfast/node/internal/coretest"
)

// inTerms has the given members respond with their terms. All others are unreachable.
func inTerms(n *coretest.Node, terms map[string]uint64) {
	n.Transport.Handle(peerproto.MethodTerm, func(ctx context.Context, to string, req []byte) ([]byte, error) {
		if term, ok := terms[to]; ok {
			return append(numbers(term), termAnswerTail(coretest.ClusterID, 1, to)...), nil
		}
		return nil, coretest.ErrUnreachable
	})
}

func TestReader_NeedsAMajorityOfVotersInItsOwnTerm(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		n.SetMember(coretest.Learner("l1", "east"))
		for _, terms := range []map[string]uint64{{"l1": 1}, {"n2": 0}, {"n2": 2}} {
			inTerms(n, terms)
			coretest.Is(t, coretest.Err(l.Reads.LocalIndex(t.Context())), command.ErrNotLeader)
		}
		inTerms(n, map[string]uint64{"n3": 1})
		coretest.Must(t, coretest.Err(l.Reads.LocalIndex(t.Context())))
	})
}

func TestReader_IgnoresAConfirmationByAnotherNodeAtAVotersAddress(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		for _, tail := range []string{termAnswerTail("other", 1, "n2"), termAnswerTail(coretest.ClusterID, 2, "n2"), termAnswerTail(coretest.ClusterID, 1, "n9")} {
			n.Transport.Respond(peerproto.MethodTerm, append(numbers(1), tail...))
			coretest.Says(t, l.Reads.AskTerm(t.Context(), "n2", 1), "another node, cluster or epoch")
		}
	})
}

func TestReader_NeverReusesARound(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		inTerms(n, map[string]uint64{"n2": 1})
		coretest.Must(t, coretest.Err(l.Reads.LocalIndex(t.Context())))
		inTerms(n, nil)
		coretest.Is(t, coretest.Err(l.Reads.LocalIndex(t.Context())), command.ErrNotLeader)
	})
}

func TestReader_DatesARemoteIndexFromItsRequest(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		n.Transport.Handle(peerproto.MethodReadIndex, func(ctx context.Context, to string, req []byte) ([]byte, error) {
			time.Sleep(time.Second / 2)
			return numbers(100, 2, 0), nil
		})
		sent := n.Cfg.Clock.Monotonic()
		p, err := l.Reads.ReadIndex(t.Context())
		coretest.Must(t, err)
		coretest.Equal(t, "time of the proof", p.AsOf.Monotonic, sent)
	}, coretest.AsLearner)
}

func TestReader_TakesALowerIndexAsProofOfARevert(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		applied := n.Raft.AppliedIndex()
		n.Transport.Respond(peerproto.MethodProbe, numbers(applied, 2, 0))
		_, _, err := l.Reads.RemoteIndex(t.Context(), peerproto.MethodProbe, nil)
		coretest.Must(t, err)
		coretest.Must(t, n.Facts.FencedOff())
		n.Transport.Respond(peerproto.MethodReadIndex, numbers(applied-1, 2, 0))
		coretest.Is(t, coretest.Err(l.Reads.ReadIndex(t.Context())), command.ErrAhead)
		coretest.Is(t, n.Facts.FencedOff(), command.ErrAhead)
	}, coretest.AsLearner)
}
