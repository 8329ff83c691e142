package request

import (
	"testing"
	"testing/synctest"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/node/internal/coretest"
)

func TestWitnessGate_LeavesLocksToTheLostWritesDetectorWhileAPeerIsAhead(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		synctest.Sleep(WitnessWait)
		session := newSession(n, "n1")
		l.Witnesses.NoteHandshake(command.Hello{ClusterID: "other", Revision: 100})
		coretest.Must(t, propose(t.Context(), l, acquire("a", session)))

		l.Witnesses.NoteHandshake(command.Hello{ClusterID: coretest.ClusterID, Revision: 100})
		for mayGrant, want := range map[bool]error{false: command.ErrBusy, true: nil} {
			done := coretest.Go(func() error { return propose(t.Context(), l, acquire("b", session)) })
			coretest.Equal(t, "locks decided without the detector", len(done), 0)
			(<-l.Witnesses.Requests).MayGrant <- mayGrant
			coretest.Is(t, <-done, want)
		}
	})
}
