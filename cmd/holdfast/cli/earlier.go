package cli

import (
	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/backupcmd"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/jobscmd"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/sitescmd"
)

// earlierNames lists the released top-level commands that now have another name. A cobra command has
// only one parent, so each of them is built a second time.
var earlierNames = []struct {
	build   func() *cobra.Command
	current string
}{
	{jobscmd.NewImportCommand, "migrate from"},
	{jobscmd.NewExportCommand, "migrate to"},
	{backupcmd.NewJournalCommand, "backup journal"},
	{backupcmd.NewJournalsCommand, "backup journals"},
	{jobscmd.NewSendCommand, "copy send"},
	{jobscmd.NewMirrorCommand, "copy mirror"},
	{jobscmd.NewMirrorsCommand, "copy mirrors"},
	{jobscmd.NewCompareCommand, "copy compare"},
	{jobscmd.NewJobsCommand, "copy jobs"},
	{sitescmd.NewEdgesCommand, "nodes"},
	{sitescmd.NewReplicasCommand, "nodes"},
}

// addEarlierNames adds the earlier names to root as hidden commands.
func addEarlierNames(root *cobra.Command) {
	for _, e := range earlierNames {
		root.AddCommand(cliutil.Supersede(e.build(), e.current))
	}
}

// isShownAsGroup reports whether the help presents cmd as only a group of subcommands. That includes
// "sites", whose own listing remains for existing scripts.
func isShownAsGroup(cmd *cobra.Command) bool {
	return cliutil.OnlyGroups(cmd) || cliutil.CurrentName(cmd) == "sites"
}
