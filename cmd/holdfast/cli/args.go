package cli

import (
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

// normalizeArgs finds the command that args name, and reorders them for cobra. Global flags between
// the words of the command move to the front, where inherit finds them, and --help moves behind the
// last word. It rejects mistyped and misplaced flags that cobra would misread or report badly.
func normalizeArgs(root *cobra.Command, args []string) (*cobra.Command, []string, error) {
	if len(args) > 0 && strings.HasPrefix(args[0], cobra.ShellCompRequestCmd) {
		return root, args, nil
	}

	cmd, rest := root, args
	var global, path, pending, help []string // pending holds the flags since the last word
	var hoistable, others []string           // pending, split into global flags and the rest
	for len(rest) > 0 && cmd.HasSubCommands() && rest[0] != "--" {
		arg := rest[0]
		if !isFlag(arg) {
			sub := subcommand(cmd, arg)
			if sub == nil {
				break
			}
			global, path = append(global, hoistable...), append(append(path, others...), arg)
			cmd, rest, pending, hoistable, others = sub, rest[1:], nil, nil, nil
			continue
		}

		if arg == "--help" || arg == "-h" {
			help, rest = []string{"--help"}, rest[1:]
			continue
		}

		own, shared := lookupFlag(cmd, arg), lookupFlag(root, arg)
		f := own
		if f == nil {
			f = shared
		}
		if f == nil {
			if err := misplacedFlag(cmd, arg); err != nil {
				return cmd, nil, err
			}
			break
		}

		n := 1
		if takesNextArg(f, arg) && len(rest) > 1 {
			n = 2
		}
		switch flag := rest[:n]; {
		case own == nil: // cmd would reject it, even if no further word follows
			global = append(global, flag...)
		case shared != nil:
			pending, hoistable = append(pending, flag...), append(hoistable, flag...)
		default:
			pending, others = append(pending, flag...), append(others, flag...)
		}
		rest = rest[n:]
	}

	// After an unknown subcommand, report the subcommand instead of the flags that were meant for it.
	unknown := func(arg string) bool { return isFlag(arg) && lookupFlag(cmd, arg) == nil }
	wordFollows := len(rest) > 0 && !isFlag(rest[0])
	if cliutil.OnlyGroups(cmd) && wordFollows && slices.ContainsFunc(rest, unknown) {
		return cmd, nil, cliutil.WrongSubcommand(cmd, rest[0])
	}
	if cmd != root && cliutil.OnlyGroups(cmd) && len(rest)+len(help) == 0 && slices.Contains(args, "--json") { // A script cannot use the help.
		return cmd, nil, problem.New(cmd.CommandPath()+" --help lists them", "%s needs a subcommand", cmd.CommandPath())
	}
	return cmd, slices.Concat(global, path, help, pending, rest), checkSingleDashes(cmd, rest)
}

func isFlag(arg string) bool { return len(arg) > 1 && arg[0] == '-' }

func subcommand(cmd *cobra.Command, name string) *cobra.Command {
	for _, sub := range cmd.Commands() {
		if sub.Name() == name || sub.HasAlias(name) {
			return sub
		}
	}
	return nil
}

// flagName returns arg without its dashes and its value.
func flagName(arg string) string {
	name, _, _ := strings.Cut(strings.TrimLeft(arg, "-"), "=")
	return name
}

// lookupFlag returns the flag of cmd that arg names, as --name or as -n, or nil.
func lookupFlag(cmd *cobra.Command, arg string) *pflag.Flag {
	switch name := flagName(arg); {
	case strings.HasPrefix(arg, "--"):
		return cmd.Flag(name)
	case len(name) == 1:
		return cmd.Flags().ShorthandLookup(name)
	}
	return nil
}

// takesNextArg reports whether the argument after arg is the value of f.
func takesNextArg(f *pflag.Flag, arg string) bool {
	return f.NoOptDefVal == "" && !strings.Contains(arg, "=")
}

// misplacedFlag returns the error for a flag that cmd, which has subcommands, does not know. It
// returns nil if checkSingleDashes or cobra handle the flag.
func misplacedFlag(cmd *cobra.Command, arg string) error {
	name := flagName(arg)
	long := strings.HasPrefix(arg, "--")
	asksForVersion := cmd == cmd.Root() && (arg == "--version" || arg == "-v")
	if (!long && len(name) > 1) || asksForVersion {
		return nil
	}
	for _, sub := range cliutil.CommandsBelow(cmd) {
		if f := lookupFlag(sub, arg); f != nil {
			return problem.New("put it after the full command name, as in "+sub.CommandPath()+" --"+f.Name,
				"--%s is a flag of a subcommand of %s", f.Name, cmd.CommandPath())
		}
	}
	return cliutil.UnknownFlag(cmd, name, long)
}

// longFlagName matches the words that can be the name of a long flag.
var longFlagName = regexp.MustCompile(`^[a-z][a-z0-9]+([-_][a-z0-9]+)*$`)

// checkSingleDashes rejects a long flag with a single dash, whether or not it is spelled correctly.
// For example, pflag would parse -output as -o with the value "utput", and -http-addr as -h.
func checkSingleDashes(cmd *cobra.Command, args []string) error {
	for i := 0; i < len(args) && args[i] != "--"; i++ {
		arg := args[i]
		if !isFlag(arg) {
			continue
		}
		f, name := lookupFlag(cmd, arg), flagName(arg)
		if f == nil && !strings.HasPrefix(arg, "--") && longFlagName.MatchString(name) {
			if f = lastShorthand(cmd, name); f == nil {
				return cliutil.UnknownFlag(cmd, name, false)
			}
		}
		if f != nil && takesNextArg(f, arg) {
			i++
		}
	}
	return nil
}

// lastShorthand returns the last flag of a group of short flags, such as -lv. It returns nil
// unless every letter is a short flag, and only the last one takes a value.
func lastShorthand(cmd *cobra.Command, letters string) (f *pflag.Flag) {
	for i := range len(letters) {
		if f != nil && f.NoOptDefVal == "" {
			return nil
		}
		if f = cmd.Flags().ShorthandLookup(letters[i : i+1]); f == nil {
			return nil
		}
	}
	return f
}
