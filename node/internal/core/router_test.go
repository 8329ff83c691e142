package core_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/peerproto"
	"github.com/holdfast-db/holdfast/internal/provenance"
	"github.com/holdfast-db/holdfast/node/internal/core"
	"github.com/holdfast-db/holdfast/node/internal/coretest"
)

// forward sends an empty request from a node that does not lead.
func forward(ctx context.Context, l *core.Layer, method uint8) error {
	return coretest.Err(l.Router.AtLeader(ctx, method, nil, nil))
}

func TestRouter_WaitsALimitedTimeForALeader(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *core.Layer) {
		n.Follow("")
		n.Transport.Respond(peerproto.MethodRemove, nil)
		began := time.Now()
		coretest.Is(t, forward(t.Context(), l, peerproto.MethodRemove), command.ErrNoLeader)
		coretest.Equal(t, "wait", time.Since(began).Round(time.Second), n.Cfg.Wait)

		done := coretest.Go(func() error { return forward(t.Context(), l, peerproto.MethodRemove) })
		n.Follow("n3")
		coretest.Must(t, <-done)
		coretest.Equal(t, "receivers", n.Transport.Sent(peerproto.MethodRemove), []string{"n3"})
	})
}

func TestRouter_RepeatsOnlyIdempotentRequestsAfterALostResponse(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *core.Layer) {
		n.Transport.Respond(peerproto.MethodRemove, command.ErrOutcomeUnknown)
		coretest.Is(t, forward(t.Context(), l, peerproto.MethodRemove), command.ErrOutcomeUnknown)
		coretest.Equal(t, "attempts", len(n.Transport.Sent(peerproto.MethodRemove)), 1)

		n.Transport.Respond(peerproto.MethodHealth, command.ErrOutcomeUnknown)
		done := coretest.Go(func() error { return forward(t.Context(), l, peerproto.MethodHealth) })
		n.Transport.Respond(peerproto.MethodHealth, nil)
		coretest.Must(t, <-done)
	}, coretest.AsLearner)
}

func TestRouter_AbandonsACallWhenAnotherLeaderIsKnown(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *core.Layer) {
		n.Transport.Handle(peerproto.MethodReadIndex, func(ctx context.Context, to string, req []byte) ([]byte, error) {
			<-ctx.Done()
			return nil, ctx.Err()
		})
		done := coretest.Go(func() error {
			return coretest.Err(l.Router.CallLeader(t.Context(), "n2", peerproto.MethodReadIndex, nil))
		})
		l.Router.FollowLeader("n2")
		synctest.Sleep(time.Second)
		coretest.Equal(t, "calls ended under the same leader", len(done), 0)
		l.Router.FollowLeader("n3")
		coretest.Is(t, <-done, command.ErrNotLeader)
	}, coretest.AsLearner)
}

func TestRouter_ForwardsTheEdgeAndTheCredentialsIntact(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *core.Layer) {
		edge, proof := provenance.EdgeOrigin{Node: "e1", Site: "shop"}, provenance.Proof{Secret: "secret", Restore: true, Operator: true}
		n.Transport.Handle(peerproto.MethodForEdge, func(ctx context.Context, to string, req []byte) ([]byte, error) { return req, nil })
		wrapped, err := l.Router.CallMember(provenance.WithEdge(provenance.WithProof(t.Context(), proof), edge), "n2", peerproto.MethodRenew, []byte("id"))
		coretest.Must(t, err)
		ctx, method, req, err := core.UnwrapForEdge(t.Context(), wrapped)
		coretest.Must(t, err)
		coretest.Equal(t, "request", []any{provenance.EdgeIn(ctx), provenance.ProofOf(ctx), method, string(req)}, []any{&edge, &proof, peerproto.MethodRenew, "id"})
		for size := range len(wrapped) - len(req) {
			_, _, _, err := core.UnwrapForEdge(t.Context(), wrapped[:size])
			coretest.Is(t, err, command.ErrInvalidCommand)
		}
	}, coretest.AsLearner)
}

func TestUnwrapForEdge_RejectsTheMethodsOfOperators(t *testing.T) {
	for _, call := range [][]byte{{peerproto.MethodRemove}, {peerproto.MethodOnBehalf, peerproto.MethodRemove, 0, 0}} {
		_, _, _, err := core.UnwrapForEdge(t.Context(), append([]byte("\x02e1\x04shop"), call...))
		coretest.Is(t, err, command.ErrNotOnEdge)
	}
}

func TestRouter_ForwardsOnlyPlainWritesOfADetachedLearner(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *core.Layer) {
		n.Facts.Fenced.Store(new(error(command.ErrFenced)))
		n.Facts.NewLeader.Store(&core.NewLeader{ID: "w1", Addr: "w1.test:8300"})
		n.Transport.Respond(peerproto.MethodPropose, nil)
		send := func(c command.Command) error {
			ctx, _ := l.Router.WithDetachedWrite(t.Context(), c)
			return forward(ctx, l, peerproto.MethodPropose)
		}
		coretest.Is(t, send(&command.Put{Key: "k"}), command.ErrFenced) // the new leader has yet to hear of the lost writes
		n.Facts.LossReported.Store(true)
		coretest.Must(t, send(&command.Put{Key: "k"}))
		coretest.Must(t, send(&command.Deploy{}))
		coretest.Is(t, send(&command.Put{Key: "k", Mode: command.PutAcquire, Session: "s"}), command.ErrFenced)
		coretest.Is(t, send(&command.SessionCreate{}), command.ErrFenced)
		coretest.Equal(t, "receivers", n.Transport.Sent(peerproto.MethodPropose), []string{"w1.test:8300", "w1.test:8300"})
	}, coretest.AsLearner)
}
