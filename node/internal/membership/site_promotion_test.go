package membership

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/peerproto"
	"github.com/holdfast-db/holdfast/internal/recovery/epochs"
	"github.com/holdfast-db/holdfast/node/internal/core"
	"github.com/holdfast-db/holdfast/node/internal/coretest"
)

func TestChooseSeed_NamesEveryIneligibleLearner(t *testing.T) {
	_, err := chooseSeed(&command.PromotionPlan{Site: "east", Members: []command.Standing{
		{Name: "e1", Site: "east", Reachable: true, MayOnlyLearn: true},
		{Name: "e2", Site: "east", Reachable: true, Unfit: "it is paused"},
		{Name: "e3", Site: "east", Reachable: true, MayOnlyLearn: true},
		{Name: "w1", Site: "west", Reachable: true, MayOnlyLearn: true},
	}})
	const want = "e2: it is paused; e1, e3: only a learner's certificate"
	if !errors.Is(err, command.ErrNoTarget) || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "w1") {
		t.Errorf("got %v, want %q", err, want)
	}
}

func TestPromoteSite_RejectsAReachableHomeSiteEvenWithForce(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		n.Follow("")
		n.Transport.Respond(peerproto.MethodPing, core.Pong{})
		coretest.Is(t, coretest.Err(l.Promotion.PromoteSite(n.Ctx, "east", "", true)), command.ErrHomeReachable)
	}, coretest.AsLearner)
}

func TestPromoteSite_StartsOnlyWithTheConfirmationOfItsPlan(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		n.Store.RecordFresh(time.Now())
		n.Follow("")
		plan, err := l.Promotion.PromoteSite(n.Ctx, "east", "", false)
		coretest.Must(t, err)
		coretest.Is(t, coretest.Err(l.Promotion.PromoteSite(n.Ctx, "east", "yes", false)), command.ErrPlanChanged)
		coretest.Equal(t, "stored promotion", n.Identity.Promotion(), nil)

		coretest.Must(t, coretest.Err(l.Promotion.PromoteSite(n.Ctx, "east", plan.Confirm, false)))
		coretest.Equal(t, "stored epoch", n.Identity.Promotion().Epoch, 2)
		coretest.Is(t, n.Facts.FencedOff(), command.ErrStopping)
		synctest.Sleep(restartGrace)
		coretest.Equal(t, "restarts", len(n.Fatal()), 1)
	}, coretest.AsLearner)
}

func TestAcceptPromotion_ReleasesItsClaimIfTheLogHasGrown(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		n.Follow("")
		index, term := n.Store.Applied()
		n.Put("k", "v")
		coretest.Is(t, l.Promotion.AcceptPromotion(epochs.Promotion{Epoch: 2, Index: index, Term: term}), command.ErrPlanChanged)
		coretest.Must(t, n.Facts.FencedOff())
		coretest.Must(t, l.Promotion.AnswerClaim(claimBy("other")))
	}, coretest.AsLearner)
}
