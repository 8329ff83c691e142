package membership

import (
	"errors"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/command"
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
