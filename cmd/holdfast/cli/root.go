package cli

import (
	"cmp"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/aclcmd"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/agentcmd"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/backupcmd"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/devcmd"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/doctor"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/execcmd"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/filescmd"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/initcmd"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/jobscmd"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/kvcmd"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/lockcmd"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/operatorcmd"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/proxycmd"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/quotacmd"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/recovercmd"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/restorecmd"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/rolloutcmd"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/schemacmd"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/sitescmd"
	"github.com/holdfast-db/holdfast/internal/util/problem"
	"github.com/holdfast-db/holdfast/internal/util/units"
)

func newRoot(run agentcmd.Runner) *cobra.Command {
	root := &cobra.Command{
		Use:   "holdfast",
		Short: "A key-value store for one home site and many remote sites",
		Long: `Holdfast is a consistent key-value store with a Consul-compatible API. Voters at
the home site commit the writes. Learners at remote sites hold a full replica,
and keep serving reads when the link to the home site is down.

To try it, run holdfast dev.

The connection flags and --json work in any position. You can also set them in
the environment, for example --http-addr as HOLDFAST_HTTP_ADDR and --token as
HOLDFAST_TOKEN.`,
		SilenceErrors:      true,
		SilenceUsage:       true,
		DisableSuggestions: true,
		TraverseChildren:   true, // root has flags of its own
		PersistentPreRunE:  prepareFlags,
	}
	new(cliutil.Conn).Add(root)
	root.Version = cliutil.Version // enables --version
	root.SetFlagErrorFunc(cliutil.ExplainFlag)
	root.SetHelpFunc(printHelp)
	return cliutil.Group(root,
		aclcmd.NewCommand(), aclcmd.NewLoginCommand(), aclcmd.NewLogoutCommand(),
		agentcmd.NewCommand(run),
		backupcmd.NewCheckCommand(), backupcmd.NewCommand(),
		devcmd.NewBenchCommand(), devcmd.NewCommand(),
		doctor.NewCommand(), doctor.NewSupportBundleCommand(),
		execcmd.NewCommand(),
		initcmd.NewCommand(),
		jobscmd.NewCopyCommand(), jobscmd.NewMigrateCommand(),
		kvcmd.NewCommand(filescmd.NewSyncCommand(), filescmd.NewPullCommand(), filescmd.NewLoadCommand(), filescmd.NewRenderCommand()),
		kvcmd.NewTxnCommand(),
		lockcmd.NewCommand(), lockcmd.NewSessionCommand(),
		operatorcmd.NewCommand(recovercmd.NewPromoteSiteCommand()), operatorcmd.NewRejoinCommand(),
		proxycmd.NewCommand(),
		quotacmd.NewCommand(),
		recovercmd.NewCommand(),
		schemacmd.NewCommand(),
		restorecmd.NewCommand(), restorecmd.NewSnapshotCommand(), restorecmd.NewUndoCommand(),
		rolloutcmd.NewCommand(),
		sitescmd.NewCommand(), sitescmd.NewNodesCommand(), sitescmd.NewReplicaCommand(),
		sitescmd.NewStatusCommand(), sitescmd.NewTopCommand(),
		newMan(), newVersion(),
	)
}

// prepareFlags runs before every command. It fills in flags from the root command's flags, the
// environment and the configuration file, and rejects dangerous empty or repeated values.
func prepareFlags(cmd *cobra.Command, _ []string) error {
	if cmd.Name() == cobra.ShellCompRequestCmd {
		// Register completions only when needed, because cobra keeps flag completions in a global
		// map for the life of the process.
		addCompletions(cmd.Root())
		return nil
	}
	if err := inherit(cmd); err != nil {
		return err
	}
	if err := cmp.Or(rejectEmptyFlags(cmd), rejectRepeatedFlags(cmd)); err != nil {
		return err
	}
	if err := cliutil.ApplySettings(cmd); err != nil {
		return err
	}
	warnAboutZone(cmd)
	warnOfVisibleSecrets(cmd)
	return nil
}

// warnAboutZone tells the user that times are printed in UTC if the local time zone is invalid. JSON output and the
// agent's log need no warning, because their times include the offset.
func warnAboutZone(cmd *cobra.Command) {
	if asJSON, _ := cmd.Flags().GetBool("json"); asJSON || cmd.Name() == "agent" {
		return
	}
	if _, err := units.LocalZone(); err != nil {
		cmd.PrintErrf("warning: %v; times are shown in UTC\n", err)
	}
}

// inherit copies the connection flags that precede the subcommand, as in "holdfast --http-addr A kv
// get K", to the subcommand. The subcommand's own flags take precedence.
func inherit(cmd *cobra.Command) error {
	root := cmd.Root()
	if cmd == root || cliutil.OnlyGroups(cmd) || cmd.Name() == "help" {
		return nil
	}
	var first error
	root.Flags().Visit(func(f *pflag.Flag) {
		own := cmd.Flags().Lookup(f.Name)
		switch {
		case first != nil || !f.Changed:
		case own == nil:
			first = problem.New("remove the flag", "%s has no flag --%s", cmd.CommandPath(), f.Name)
		case !own.Changed:
			if list, ok := f.Value.(pflag.SliceValue); ok {
				own.Changed = true
				first = own.Value.(pflag.SliceValue).Replace(list.GetSlice())
				return
			}
			first = cmd.Flags().Set(f.Name, f.Value.String())
		}
	})
	return first
}
