package recovercmd

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/display"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/recovery"
)

const runAgain = "Next, run holdfast recover to review the lost writes and the remaining steps."

// out returns the writer for text, which must not mix with JSON.
func (r *run) out() io.Writer {
	if r.conn.JSON {
		return r.cmd.ErrOrStderr()
	}
	return r.cmd.OutOrStdout()
}

func (r *run) say(format string, args ...any) {
	for line := range strings.SplitSeq(fmt.Sprintf(format, args...), "\n") {
		fmt.Fprintln(r.out(), cliutil.Printable(line))
	}
}

// showSurvey prints the members, backups and journals that the survey has found.
func (r *run) showSurvey() error {
	rows := [][]string{{"SOURCE", "KIND", "REVISION", "CURRENT AS OF", "PROBLEM"}}
	for _, m := range r.result.Members {
		row := []string{m.Site + "/" + m.Name, string(m.Role), "", "", "does not respond"}
		if m.Reachable {
			row = append(row[:2], fmt.Sprint(m.Revision), display.Time(m.Certified), m.Unfit)
		}
		rows = append(rows, row)
	}
	for _, report := range r.survey.Reports {
		if len(r.result.Members) == 0 {
			rows = append(rows, []string{report.Address, "node", "", "", cmp.Or(report.Err, errors.New("has no data")).Error()})
		}
	}
	for _, a := range r.result.Archives {
		row := []string{a.Location, "files", "", "", a.Problem}
		if a.Last.Revision > 0 {
			row[2], row[3] = fmt.Sprint(a.Last.Revision), display.Time(a.Last.Time)
		}
		rows = append(rows, row)
	}
	defer r.say("")
	if seed, fenced := r.survey.BestFencedVoter(); fenced && !r.result.Quorum {
		defer r.say("\nA later epoch has fenced %s. If that was a rebuild that nobody wanted, holdfast recover --reclaim brings\nthese voters back with their writes. Whatever the rebuilt cluster has written then counts as lost.",
			seed.Name)
	}
	return cliutil.Table(r.out(), rows)
}

func (r *run) showChoice(c recovery.Choice) {
	if c.Seed == nil {
		r.say("The home site is rebuilt from %s, at revision %d.", c.Source, c.Revision)
		return
	}
	r.say("Site %s becomes the home site, where no site policy limits the keys of edges.", c.Seed.Site)
	r.say("%s becomes the only voter, with the data of %s at revision %d.", c.Seed.Name, c.Source, c.Revision)
	if c.Seed.MayOnlyLearn {
		r.say("%s receives the cluster secret at %s, and keeps it even if the promotion fails.", c.Seed.Name, r.addressOf(c.Seed.ID))
	}
	if c.Seed.HistoryFrom > 0 {
		r.say("It lacks the history before revision %d.", c.Seed.HistoryFrom)
	}
}

func (r *run) showLosses(c recovery.Choice) {
	r.say("May be lost: all writes after %s, including token deletions, lockouts and other security changes.", display.Time(c.Until))
	if len(c.Later) > 0 {
		r.say("Later writes survive in %s. You can recover their keys afterwards.", strings.Join(c.Later, ", "))
	}
	if learner, err := r.result.ChooseLearner("", r.obstacle); c.Seed == nil && err == nil && learner.Revision > c.Revision {
		r.say("%s is the better source. To promote site %s instead, omit --config.", learner.Source, learner.Seed.Site)
	}
	if slices.ContainsFunc(r.result.Members, func(m command.Standing) bool { return m.Voter && m.Reachable }) {
		r.say("A minority of the voters still runs. If you can start a majority with its data instead, no write is lost.")
	}
	r.say("Old voters that are only cut off accept writes until they meet the new home site.")
}

func notePause(cmd *cobra.Command) { fmt.Fprintln(cmd.ErrOrStderr(), "note:", command.LocksStayPaused) }
