package status

import (
	"errors"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/nodestatus"
	"github.com/holdfast-db/holdfast/internal/peerproto"
	"github.com/holdfast-db/holdfast/node/internal/coretest"
)

func TestCheckTokens_PausedLearnerAsksTheLastHeardVoterFirst(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		n.Transport.Links.Set("n2", nodestatus.Link{LastContact: time.Now().Add(-time.Second)})
		n.Transport.Links.Set("n3", nodestatus.Link{LastContact: time.Now()})
		n.Transport.Respond(peerproto.MethodCheckTokens, command.ErrNotLeader)
		coretest.Is(t, coretest.Err(l.Tokens.CheckTokens(n.Ctx, nil, false)), command.ErrNoLeader)
		coretest.Equal(t, "asked", n.Transport.Sent(peerproto.MethodCheckTokens), []string{"n3", "n2"})
	}, coretest.AsLearner, func(n *coretest.Node) { coretest.Must(t, n.Identity.SetPaused(true)) })
}

func TestCheckTokens_SearchesTheVotersInTurnButNoLearner(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		n.SetMember(coretest.Learner("l2", "east"))
		n.Follow("")
		n.Fail(errors.New("no disk"), false)
		for range 3 {
			coretest.Is(t, coretest.Err(l.Tokens.CheckTokens(n.Ctx, nil, true)), coretest.ErrUnreachable)
		}
		coretest.Equal(t, "asked", n.Transport.Sent(peerproto.MethodCheckTokens), []string{"n2.test:8300", "n3.test:8300", "n2.test:8300"})
	}, coretest.AsLearner)
}
