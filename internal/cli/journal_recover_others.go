package cli

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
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

const recoveredMark = ", lost writes up to revision "

// markRecovered adds the source's last revision to the reason of a recovery, so that a recovery from a source
// with later writes can replace its changes. Values alone cannot show which source is later.
func markRecovered(reason string, end uint64) string {
	if marked := fmt.Sprint(reason, recoveredMark, end); len(marked) <= command.MaxReason {
		return marked
	}
	return reason
}

// supersedes reports whether ch has recovered the key from a source that ends before its last lost change.
func (k *lostKey) supersedes(ch client.Change) bool {
	if ch.Author == nil {
		return false
	}
	_, text, _ := strings.Cut(ch.Author.Reason, recoveredMark)
	end, err := strconv.ParseUint(text, 10, 64)
	return err == nil && k.fork < end && end < k.Revision
}
