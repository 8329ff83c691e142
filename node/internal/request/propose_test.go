package request

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/logentry"
	"github.com/holdfast-db/holdfast/internal/peerproto"
	"github.com/holdfast-db/holdfast/node/internal/coretest"
)

// forwarded encodes a write as a follower in term 1 sends it.
func forwarded(id command.ID, c command.Command) []byte {
	return command.AppendProposal(numbers(1), &command.Proposal{ID: id, Command: c})
}

func TestProposer_LearnsTheOutcomeFromTheLogIfTheResponseIsLost(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		connect(n, l)
		n.Transport.Handle(peerproto.MethodPropose, func(ctx context.Context, to string, req []byte) ([]byte, error) {
			n.Raft.Commit(logentry.AppendEncoded(logentry.NewEntry(0), req[8:]))
			return nil, command.ErrOutcomeUnknown
		})
		coretest.Must(t, propose(t.Context(), l, &command.Put{Key: "k"}))
		coretest.Equal(t, "attempts", n.Transport.Sent(peerproto.MethodPropose), []string{"n2"})
	}, coretest.AsLearner)
}

func TestProposer_RepeatsAWriteOnlyOnceItCanNoLongerBeApplied(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		connect(n, l)
		n.Transport.Respond(peerproto.MethodPropose, command.ErrOutcomeUnknown)
		done := coretest.Go(func() error { return propose(t.Context(), l, &command.Put{Key: "k"}) })
		n.Transport.Respond(peerproto.MethodPropose, command.AppendResult(nil, command.Result{OK: true}))
		n.Follow("n3")
		synctest.Sleep(time.Second)
		coretest.Equal(t, "attempts before the new term's entry", n.Transport.Sent(peerproto.MethodPropose), []string{"n2"})
		n.Apply(&command.Term{})
		coretest.Must(t, <-done)
		coretest.Equal(t, "attempts", n.Transport.Sent(peerproto.MethodPropose), []string{"n2", "n3"})
	}, coretest.AsLearner)
}

func TestProposer_RejectsAWriteThatArrivesAfterItWasDeclaredLost(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		coretest.Must(t, coretest.Err(l.Writes.AnswerDecided(t.Context(), numbers(1, 7, 1))))
		for seq, want := range map[uint64]error{1: command.ErrNotLeader, 2: nil} {
			req := forwarded(command.ID{Run: 7, Seq: seq}, &command.Put{Key: "k"})
			coretest.Is(t, coretest.Err(l.Writes.AnswerPropose(t.Context(), command.Hello{ID: "n2"}, req)), want)
		}
	})
}

func TestProposer_KeepsMalformedWritesOutOfTheLog(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		whole, before := forwarded(command.ID{Run: 7, Seq: 1}, &command.Put{Key: "k"}), n.Raft.LastIndex()
		for _, req := range [][]byte{nil, whole[:len(whole)-1], append(whole, 0), forwarded(command.ID{}, &command.Put{})} {
			if _, err := l.Writes.AnswerPropose(t.Context(), command.Hello{ID: "n2"}, req); err == nil {
				t.Errorf("%x was accepted", req)
			}
		}
		coretest.Equal(t, "last index", n.Raft.LastIndex(), before)
	})
}
