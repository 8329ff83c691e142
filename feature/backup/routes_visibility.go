package backup

import (
	"slices"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/http"
)

func visibleJournals(x *http.Exchange, journals []command.Journal) []command.Journal {
	if x.SeesEverything() {
		return journals
	}
	journals = slices.Clone(journals)
	for i := range journals {
		j := &journals[i]
		j.Token, j.Durable.Lineage, j.Coverage = "", "", withoutLineages(j.Coverage)
		http.RedactProblem(&j.Problem)
	}
	return journals
}

func visibleBackup(x *http.Exchange, b command.Backup) command.Backup {
	if x.SeesEverything() {
		return b
	}
	b.Coverage, b.Losses = withoutLineages(b.Coverage), visibleLosses(x, b.Losses)
	b.Unrecovered = visibleLosses(x, b.Unrecovered)
	if b.Journal != nil {
		b.Journal = &visibleJournals(x, []command.Journal{*b.Journal})[0]
	}
	if b.Check != nil {
		check := *b.Check
		http.RedactProblem(&check.Problem)
		b.Check = &check
	}
	return b
}

func visibleLosses(x *http.Exchange, losses []command.Loss) []command.Loss {
	if x.SeesEverything() {
		return losses
	}
	losses = slices.Clone(losses)
	for i := range losses {
		losses[i].First.Lineage, losses[i].Last.Lineage, losses[i].Location = "", "", ""
	}
	return losses
}

func withoutLineages(c command.Coverage) command.Coverage {
	c = slices.Clone(c)
	for i := range c {
		c[i].First.Lineage, c[i].Last.Lineage = "", ""
	}
	return c
}
