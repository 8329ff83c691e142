package membership

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/node/internal/coretest"
)

func claimBy(seed string) Claim { return Claim{Epoch: 2, Seed: seed} }

func TestClaim_ExcludesOtherSeedsUntilItsHolderReleasesIt(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		release := func(seed string) error {
			return l.Promotion.AnswerClaim(Claim{EpochClaim: claimBy(seed).EpochClaim, Release: true})
		}
		coretest.Must(t, l.Promotion.AnswerClaim(claimBy("a")))
		coretest.Must(t, release("b"))
		coretest.Is(t, l.Promotion.AnswerClaim(claimBy("b")), command.ErrPlanChanged)
		coretest.Must(t, release("a"))
		coretest.Must(t, l.Promotion.AnswerClaim(claimBy("b")))
	}, coretest.AsLearner)
}

func TestClaim_SurvivesARestartUntilItExpires(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		coretest.Must(t, l.Promotion.AnswerClaim(claimBy("a")))
		synctest.Sleep(claimTTL - time.Second)
		restarted := &Promotion{Env: n.Env, identity: n.Identity}
		coretest.Is(t, restarted.AnswerClaim(claimBy("b")), command.ErrPlanChanged)
		synctest.Sleep(time.Second)
		coretest.Must(t, restarted.AnswerClaim(claimBy("b")))
	}, coretest.AsLearner)
}
