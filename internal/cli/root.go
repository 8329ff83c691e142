package cli

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/internal/cli/agentcmd"
	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
	"github.com/holdfast-db/holdfast/internal/cli/doctor"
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
	return group(root,
		newACL(), agentcmd.NewCommand(run), newBackup(), newBench(), newCheck(), newCompare(), newDev(), doctor.NewCommand(), newEdges(), newExec(), newExport(),
		newImport(), newJobs(), newJournal(), newJournals(), newKV(), newLock(), newLogin(), newLogout(), newMan(), newMirror(), newMirrors(),
		newOperator(), newQuota(), newRejoin(), newReplica(), newReplicas(), newRestore(), newSend(), newSession(), newSites(),
		newSnapshot(), newStatus(), doctor.NewSupportBundleCommand(), newTop(), newTxn(), newUndo(), newVersion())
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
	protectPrintedValues(cmd)
	return checkTokenFiles(cmd)
}

// warnAboutZone tells the user that times are printed in UTC if the local time zone is invalid. JSON output and the
// agent's log need no warning, because their times include the offset.
func warnAboutZone(cmd *cobra.Command) {
	if asJSON, _ := cmd.Flags().GetBool("json"); asJSON || cmd.Name() == "agent" {
		return
	}
	if _, err := units.LocalZone(); err != nil {
		fmt.Fprintf(cmd.ErrOrStderr(), "warning: %v; times are shown in UTC\n", err)
	}
}

// inherit copies the connection flags that precede the subcommand, as in "holdfast --http-addr A kv
// get K", to the subcommand. The subcommand's own flags take precedence.
func inherit(cmd *cobra.Command) error {
	root := cmd.Root()
	if cmd == root || onlyGroups(cmd) || cmd.Name() == "help" {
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

// group adds subcommands to cmd, and returns cmd. Given an unknown subcommand, cmd suggests the
// closest one. Given no arguments, it prints its help, unless it has its own RunE.
func group(cmd *cobra.Command, subcommands ...*cobra.Command) *cobra.Command {
	cmd.AddCommand(subcommands...)
	cmd.Args = func(cmd *cobra.Command, args []string) error {
		if len(args) == 0 {
			return nil
		}
		return wrongSubcommand(cmd, args[0])
	}
	if cmd.RunE == nil {
		cmd.RunE = func(cmd *cobra.Command, _ []string) error { return cmd.Help() }
		cmd.Annotations = map[string]string{onlyGroupsKey: "true"}
	}
	return cmd
}

// onlyGroupsKey is the annotation of the commands for which onlyGroups is true.
const onlyGroupsKey = "holdfast_only_groups"

// onlyGroups reports whether cmd does nothing but list its subcommands.
func onlyGroups(cmd *cobra.Command) bool { return cmd.Annotations[onlyGroupsKey] != "" }

// synonyms maps command names from other tools to the equivalent names in Holdfast.
var synonyms = map[string][]string{
	"set": {"put"}, "write": {"put"}, "add": {"put"}, "create": {"put"},
	"read": {"get"}, "cat": {"get"}, "show": {"get"},
	"rm": {"delete", "destroy"}, "remove": {"delete", "destroy"}, "del": {"delete", "destroy"}, "unset": {"delete"}, "revoke": {"delete"},
	"ls": {"list"}, "keys": {"list"}, "members": {"sites"}, "nodes": {"sites"}, "info": {"status"},
	"backup": {"save"}, "dump": {"export"}, "server": {"agent"}, "start": {"agent"},
}

// commandNamed searches the commands below cmd breadth-first for name. It returns nil if there is
// no such command.
func commandNamed(cmd *cobra.Command, name string) *cobra.Command {
	for level := cmd.Commands(); len(level) > 0; {
		var below []*cobra.Command
		for _, c := range level {
			if c.Name() == name && c.IsAvailableCommand() {
				return c
			}
			below = append(below, c.Commands()...)
		}
		level = below
	}
	return nil
}

func wrongSubcommand(cmd *cobra.Command, got string) error {
	if got == "raft" && cmd.Name() == "operator" { // Consul's "operator raft list-peers"
		return problem.New("use holdfast sites to list the members", "%s has no command %q", cmd.CommandPath(), got)
	}
	words, other := synonyms[got]
	for _, name := range append([]string{got}, words...) {
		if c := commandNamed(cmd, name); c != nil {
			return problem.New("use "+strings.TrimSuffix(c.UseLine(), " [flags]"), "%s has no command %q", cmd.CommandPath(), got)
		}
	}
	var known []string
	for _, c := range cmd.Commands() {
		// Suggest no similar spelling if the user typed a known synonym, because the most similar
		// name would belong to an unrelated command.
		if c.IsAvailableCommand() && !other {
			known = append(known, c.Name())
		}
	}
	return problem.New(cliutil.DidYouMean(got, known, "", fmt.Sprintf("%s --help lists the commands", cmd.CommandPath())),
		"%s has no command %q", cmd.CommandPath(), got)
}

// withClient adds the connection flags to cmd, and makes it call run with an open client. It
// returns cmd.
func withClient(cmd *cobra.Command, run func(conn *cliutil.Conn, c *client.Client, args []string) error) *cobra.Command {
	if cmd.Args == nil {
		cmd.Args = cliutil.Args(0, 0)
	}
	var conn cliutil.Conn
	conn.Add(cmd)
	cmd.RunE = func(_ *cobra.Command, args []string) error {
		c, err := conn.Open()
		if err != nil {
			return err
		}
		defer c.Close()
		return run(&conn, c, args)
	}
	return cmd
}
