package core_test

import (
	"context"
	"testing"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/peerproto"
	"github.com/holdfast-db/holdfast/node/internal/core"
	"github.com/holdfast-db/holdfast/node/internal/coretest"
)

func TestPauser_EndsTransfersAndWaitingRequests(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *core.Layer) {
		syncing, err := l.Pauser.Syncing()
		coretest.Must(t, err)
		done := coretest.Go(func() error { return forward(t.Context(), l, peerproto.MethodHealth) })
		coretest.Must(t, l.Pauser.Pause(t.Context()))
		coretest.Is(t, syncing.Err(), context.Canceled)
		coretest.Is(t, <-done, command.ErrPaused)
	}, coretest.AsLearner)
}

func TestPauser_StaysPausedUntilItsResumptionIsStored(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *core.Layer) {
		n.Identity.Err.Set(command.ErrDiskFull)
		coretest.Is(t, l.Pauser.Resume(t.Context()), command.ErrNotStored)
		coretest.Is(t, coretest.Err(l.Pauser.Syncing()), command.ErrPaused)

		n.Identity.Err.Set(nil)
		coretest.Must(t, l.Pauser.Resume(t.Context()))
		syncing, err := l.Pauser.Syncing()
		coretest.Must(t, err)
		coretest.Must(t, syncing.Err())
		coretest.Equal(t, "voters that were told", len(n.Transport.Did("Announce")), 2)
	}, coretest.AsLearner, func(n *coretest.Node) { _ = n.Identity.SetPaused(true) })
}

func TestPauser_NeverPausesANodeThatVotes(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *core.Layer) {
		coretest.Must(t, l.Pauser.Pause(t.Context()))
		n.SetMember(coretest.Voter("n1"))
		coretest.Equal(t, "paused", l.Pauser.Paused(), false)
		coretest.Is(t, l.Pauser.Pause(t.Context()), command.ErrNotLearner)
	}, coretest.AsLearner)
}
