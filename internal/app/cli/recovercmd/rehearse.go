package recovercmd

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/feature/recovery"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

// rehearse shows both ways to recover a healthy cluster. It fails if neither would work.
func (r *run) rehearse() error {
	if err := r.findArchives(); err != nil {
		return err
	}
	if err := r.showSurvivors(); err != nil {
		return err
	}
	r.result.Action = "rehearse"
	after := r.result.Situation
	after.Members = slices.DeleteFunc(slices.Clone(after.Members), func(m command.Standing) bool { return m.Site == after.HomeSite })
	r.say("The cluster has a quorum, so this is a rehearsal of the loss of site %s.\n\nIf a learner survives:", after.HomeSite)
	if r.result.Promotion = r.rehearsed(after.ChooseLearner(r.site, r.obstacle)); r.result.Promotion != nil {
		r.findLearnerGaps(after)
	}

	r.say("\nIf only the backup survives:")
	choice, err := after.ChooseArchive()
	_, wrongSecret := r.checkSecret()
	if err != nil && wrongSecret != nil {
		r.missing(wrongSecret.Error())
	}
	if r.result.Rebuild = r.rehearsed(choice, cmp.Or(err, wrongSecret)); r.result.Rebuild == nil && r.result.Promotion == nil {
		return problem.New("provide what is missing for at least one case", "this host could not recover the cluster")
	}
	return nil
}

// findLearnerGaps names the other learners that could not be promoted, and a seed that only the voters could name.
func (r *run) findLearnerGaps(after recovery.Situation) {
	listed := false
	for _, m := range after.Members {
		listed = listed || slices.Contains(r.surveyor.Addresses, r.addressOf(m.ID))
		alone := recovery.Situation{Members: []command.Standing{m}}
		if _, err := alone.ChooseLearner("", r.obstacle); err != nil {
			r.missing(fmt.Sprintf("if only %s survives, %v", m.Name, err))
		}
	}
	if !listed {
		r.missing("--http-addr lists no learner; add " + r.addressOf(r.result.Promotion.Seed.ID))
		r.result.Promotion = nil // the command would find no learner without the voters
	}
}

func (r *run) rehearsed(c recovery.Choice, err error) *recovery.Choice {
	if err != nil {
		r.missing(err.Error())
		return nil
	}
	c.Later = nil // the cluster has continued during the survey
	r.showChoice(c)
	return &c
}

func (r *run) missing(text string) {
	r.result.Missing = append(r.result.Missing, text)
	r.say("missing: %s", text)
}
