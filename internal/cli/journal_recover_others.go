package cli

import (
	"slices"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/backup/journal"
	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

// checkOtherJournals warns if another journal may have later acknowledged writes, or returns an error in strict
// mode. A journal that follows the cluster again has reported its lost writes.
func (f *recovery) checkOtherJournals(cmd *cobra.Command, c *client.Client) error {
	journals, _ := c.Journals(cmd.Context()) // after an error, all journals stay in doubt
	b, err := c.Backup(cmd.Context())
	inDoubt := map[string][]string{}
	for prefix, names := range f.elsewhere {
		for _, name := range names {
			follows := slices.ContainsFunc(journals, func(j command.Journal) bool { return j.Name == name && j.State == "level" })
			if err != nil || !follows || slices.ContainsFunc(b.Unrecovered, func(l command.Loss) bool { return l.Name == name && l.Last.Revision > f.end }) {
				inDoubt[prefix] = append(inDoubt[prefix], name)
			}
		}
	}
	if len(inDoubt) == 0 {
		return nil
	}
	hazard := problem.New("connect those journals to this cluster, and run holdfast journal recover for them too", "%s", describeElsewhere(inDoubt, f.end))
	if f.dryRun {
		cliutil.Warner(cmd)(hazard.Error())
		return nil
	}
	return cliutil.WarnOrRefuse(cmd.ErrOrStderr(), hazard)
}

// departureError says that the lost writes continue after a backup's end.
func departureError(d *journal.Departure) error {
	remedy := "recover them from a journal or a set-aside file if you have one, and stop the clients that may have acquired locks since"
	if d.To != "" {
		remedy = "run holdfast journal recover for that location too; holdfast doctor shows the command if the cluster can read it"
	}
	return problem.New(remedy, "the recovery is incomplete: %s", d)
}
