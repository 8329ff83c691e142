package cliutil

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

// Group adds subcommands to cmd, and returns cmd. Given an unknown subcommand, cmd suggests the
// closest one. Given no arguments, it prints its help, unless it has its own RunE.
func Group(cmd *cobra.Command, subcommands ...*cobra.Command) *cobra.Command {
	cmd.AddCommand(subcommands...)
	cmd.Args = func(cmd *cobra.Command, args []string) error {
		if len(args) == 0 {
			return nil
		}
		return WrongSubcommand(cmd, args[0])
	}
	if cmd.RunE == nil {
		cmd.RunE = func(cmd *cobra.Command, _ []string) error { return cmd.Help() }
		cmd.Annotations = map[string]string{onlyGroupsKey: "true"}
	}
	return cmd
}

// onlyGroupsKey is the annotation of the commands for which OnlyGroups is true.
const onlyGroupsKey = "holdfast_only_groups"

// OnlyGroups reports whether cmd does nothing but list its subcommands.
func OnlyGroups(cmd *cobra.Command) bool { return cmd.Annotations[onlyGroupsKey] != "" }

// CommandName returns the name of cmd without that of the binary, such as "copy jobs end".
func CommandName(cmd *cobra.Command) string {
	_, name, _ := strings.Cut(cmd.CommandPath(), " ")
	return name
}

// synonyms maps command names from other tools to the equivalent names in Holdfast.
var synonyms = map[string][]string{
	"set": {"put"}, "write": {"put"}, "add": {"put"}, "create": {"put"},
	"read": {"get"}, "cat": {"get"}, "show": {"get"},
	"rm": {"delete", "destroy"}, "remove": {"delete", "destroy"}, "del": {"delete", "destroy"}, "unset": {"delete"}, "revoke": {"delete"},
	"ls": {"list"}, "keys": {"list"}, "members": {"nodes"}, "edges": {"nodes"}, "replicas": {"nodes"}, "info": {"status"},
	"backup": {"save"}, "dump": {"export"}, "server": {"agent"}, "start": {"agent"},
}

// CommandsBelow returns the visible commands below cmd in breadth-first order.
func CommandsBelow(cmd *cobra.Command) []*cobra.Command {
	all := []*cobra.Command{cmd}
	for i := 0; i < len(all); i++ {
		for _, sub := range all[i].Commands() {
			if !sub.Hidden {
				all = append(all, sub)
			}
		}
	}
	return all[1:]
}

// WrongSubcommand returns the error for an unknown subcommand of cmd, with a suggestion.
func WrongSubcommand(cmd *cobra.Command, got string) error {
	if got == "raft" && cmd.Name() == "operator" { // Consul's "operator raft list-peers"
		return problem.New("use holdfast nodes to list the members", "%s has no command %q", cmd.CommandPath(), got)
	}
	words, other := synonyms[got]
	for _, name := range append([]string{got}, words...) {
		for _, c := range CommandsBelow(cmd) {
			if c.Name() == name && c.IsAvailableCommand() {
				return problem.New("use "+strings.TrimSuffix(c.UseLine(), " [flags]"), "%s has no command %q", cmd.CommandPath(), got)
			}
		}
	}
	remedy := cmd.CommandPath() + " --help lists the commands"
	// Suggest no similar spelling if the user typed a known synonym, because the most similar
	// name would belong to an unrelated command.
	if similar := similarSubcommand(cmd, got); similar != "" && !other {
		remedy = "did you mean " + similar + "?"
	}
	return problem.New(remedy, "%s has no command %q", cmd.CommandPath(), got)
}

// similarSubcommand returns the name of the subcommand that got is a misspelling of, or "".
func similarSubcommand(cmd *cobra.Command, got string) string {
	var names, aliases []string
	nameOf := map[string]string{}
	for _, c := range cmd.Commands() {
		if c.IsAvailableCommand() {
			names, nameOf[c.Name()] = append(names, c.Name()), c.Name()
			for _, alias := range c.Aliases {
				aliases, nameOf[alias] = append(aliases, alias), c.Name()
			}
		}
	}
	return nameOf[closest(got, slices.Concat(names, aliases))]
}

// WithClient adds the connection flags to cmd, and makes it call run with an open client. It
// returns cmd.
func WithClient(cmd *cobra.Command, run func(conn *Conn, c *client.Client, args []string) error) *cobra.Command {
	if cmd.Args == nil {
		cmd.Args = Args(0, 0)
	}
	var conn Conn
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
