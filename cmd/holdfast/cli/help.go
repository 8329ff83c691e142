package cli

import (
	"cmp"
	"fmt"
	"io"
	"os"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/display"
)

// commandGroups arranges the top-level commands in the help and in the reference.
var commandGroups = []struct {
	title    string
	commands []string
}{
	{"Run nodes", []string{"dev", "init", "agent"}},
	{"Read and write data", []string{"kv", "txn", "rollout", "exec", "proxy", "lock", "session", "login", "logout"}},
	{"Monitor and troubleshoot", []string{"status", "nodes", "top", "doctor", "support-bundle", "check", "bench"}},
	{"Manage the cluster", []string{"operator", "sites", "acl", "quota", "schema", "replica", "rejoin"}},
	{"Back up and restore", []string{"backup", "snapshot", "restore", "undo", "recover"}},
	{"Migrate, copy and mirror", []string{"migrate", "copy"}},
	{"Other commands", []string{"version", "completion", "man", "help"}},
}

// addBuiltins adds cobra's help and completion commands. The output of root must already be set,
// because the completion commands capture it.
func addBuiltins(root *cobra.Command) {
	root.Flags().BoolP("version", "v", false, "show the version and exit") // cobra handles it
	root.InitDefaultHelpCmd()
	help := subcommand(root, "help")
	help.Use, help.Short, help.Long, help.Example = "help [COMMAND]", "Show the help for a command", "", "  holdfast help kv put"
	help.Args = func(_ *cobra.Command, args []string) error {
		if cmd, rest, err := root.Find(args); err == nil && len(rest) > 0 && cmd.HasSubCommands() {
			return cliutil.WrongSubcommand(cmd, rest[0])
		}
		return nil
	}

	root.InitDefaultCompletionCmd()
	completion := cliutil.Group(subcommand(root, "completion"))
	completion.Short = "Generate a shell completion script"
	completion.Long = "Generate a script that completes commands, flags, keys, sites and nodes in your shell."
	examples := map[string]string{
		"bash":       "source <(holdfast completion bash)",
		"zsh":        `holdfast completion zsh > "${fpath[1]}/_holdfast"`,
		"fish":       "holdfast completion fish > ~/.config/fish/completions/holdfast.fish",
		"powershell": "holdfast completion powershell | Out-String | Invoke-Expression",
	}
	needs := map[string]string{"bash": " It needs the bash-completion package.", "zsh": " It needs compinit to be enabled."}
	for _, shell := range completion.Commands() {
		shell.Short = "Generate the completion script for " + shell.Name()
		shell.Long = "Print the completion script for " + shell.Name() + "." + needs[shell.Name()]
		shell.Example = "  " + examples[shell.Name()]
	}
}

// The width of the help, in columns.
const (
	minHelpWidth     = 40
	defaultHelpWidth = 80
	maxHelpWidth     = 100
)

// helpWidth returns the width of the terminal that w writes to, or else that in $COLUMNS.
func helpWidth(w io.Writer) int {
	fromEnvironment, _ := strconv.Atoi(os.Getenv("COLUMNS"))
	width := cmp.Or(display.TerminalWidth(w), fromEnvironment)
	if width <= 0 {
		return defaultHelpWidth
	}
	return min(max(width, minHelpWidth), maxHelpWidth)
}

func printHelp(cmd *cobra.Command, _ []string) {
	out := cmd.OutOrStdout()
	_, _ = io.WriteString(out, helpText(cmd, helpWidth(out)))
}

// helpText returns the help of cmd, wrapped to width columns.
func helpText(cmd *cobra.Command, width int) string {
	var b strings.Builder
	summary, details := splitDescription(cmd)
	b.WriteString(reflow(summary, width))
	b.WriteString("\nUsage:\n")
	for _, line := range usageLines(cmd) {
		b.WriteString(display.Wrap(strings.Fields(line), "  ", "      ", "", width))
	}
	if len(cmd.Aliases) > 0 {
		fmt.Fprintf(&b, "\nAliases:\n  %s\n", strings.Join(cmd.Aliases, ", "))
	}
	if cmd.Example != "" {
		b.WriteString("\nExamples:\n" + wrapExamples(cmd.Example, width))
	}
	if details != "" {
		b.WriteString("\n" + reflow(details, width))
	}

	for _, g := range groupedCommands(cmd) {
		var rows [][2]string
		for _, sub := range g.commands {
			rows = append(rows, [2]string{sub.Name(), sub.Short})
		}
		b.WriteString("\n" + g.title + ":\n" + columns(rows, cmd.Commands()[0].NamePadding(), width))
	}

	for _, section := range flagSections(cmd) {
		if section.Title == cliutil.ConnectionFlags && cmd.HasParent() {
			b.WriteString("\n" + reflow(section.Title+`: --http-addr, --token and others; see "holdfast --help".`, width))
			continue
		}
		var rows [][2]string
		widest := 0
		for _, f := range section.Flags {
			name, usage := flagSyntax(f)
			if value := flagDefault(f); value != "" {
				usage += " (default: " + value + ")"
			}
			rows = append(rows, [2]string{name, usage})
			if len(name) <= width/3 { // a longer name gets a line of its own
				widest = max(widest, len(name))
			}
		}
		b.WriteString("\n" + section.Title + ":\n" + columns(rows, max(widest, 6), width))
	}

	if cmd.HasAvailableSubCommands() {
		b.WriteString("\n" + reflow(fmt.Sprintf(`Run "%s COMMAND --help" for the help of a command.`, cmd.CommandPath()), width))
	}
	return b.String()
}

func description(cmd *cobra.Command) string {
	if cmd.Long != "" {
		return cmd.Long
	}
	return cmd.Short + "."
}

// splitDescription divides the description of cmd into what comes before its examples, and what comes after them. The
// summary is the first paragraph, with the sample or list that it introduces.
func splitDescription(cmd *cobra.Command) (summary, details string) {
	if cmd.Example == "" {
		return description(cmd), ""
	}
	summary, details, _ = strings.Cut(description(cmd), "\n\n")
	if strings.HasSuffix(summary, ":") {
		sample, rest, _ := strings.Cut(details, "\n\n")
		return summary + "\n\n" + sample, rest
	}
	return summary, details
}

func usageLines(cmd *cobra.Command) (lines []string) {
	if !cliutil.OnlyGroups(cmd) {
		lines = append(lines, cmd.UseLine())
	}
	if cmd.HasAvailableSubCommands() {
		lines = append(lines, cmd.CommandPath()+" COMMAND [flags]")
	}
	return lines
}

type commandGroup struct {
	title    string
	commands []*cobra.Command
}

// groupedCommands returns the visible subcommands of cmd. Only the root has several groups.
func groupedCommands(cmd *cobra.Command) (groups []commandGroup) {
	rest := slices.DeleteFunc(slices.Clone(cmd.Commands()), func(c *cobra.Command) bool { return c.Hidden || c.Deprecated != "" })
	if !cmd.HasParent() {
		for _, g := range commandGroups {
			group := commandGroup{title: g.title}
			for _, name := range g.commands {
				if at := slices.IndexFunc(rest, func(c *cobra.Command) bool { return c.Name() == name }); at >= 0 {
					group.commands = append(group.commands, rest[at])
					rest = slices.Delete(rest, at, at+1)
				}
			}
			groups = append(groups, group)
		}
	}
	if len(rest) > 0 {
		groups = append(groups, commandGroup{"Commands", rest})
	}
	return groups
}

func flagSections(cmd *cobra.Command) []cliutil.Section {
	return cliutil.Sections(cmd.LocalFlags(), cmd.InheritedFlags())
}

// flagSyntax returns a flag as the user writes it, such as "-o, --output file", and its help.
func flagSyntax(f *pflag.Flag) (syntax, usage string) {
	value, usage := pflag.UnquoteUsage(f)
	if plain, ok := map[string]string{"float": "number", "stringArray": "string", "strings": "list"}[value]; ok {
		value = plain
	}
	syntax = strings.TrimSpace("--" + f.Name + " " + value)
	if f.Shorthand != "" {
		syntax = "-" + f.Shorthand + ", " + syntax
	}
	return syntax, usage
}

// flagDefault returns the default of f, or "" if that is the zero value.
func flagDefault(f *pflag.Flag) string {
	value := f.DefValue
	if _, ok := f.Value.(pflag.SliceValue); ok {
		value = strings.Trim(value, "[]")
	}
	if slices.Contains([]string{"0", "0s", "false"}, value) {
		return ""
	}
	if f.Value.Type() == "duration" { // 1h0m0s becomes 1h
		value = strings.Replace(strings.Replace(value, "m0s", "m", 1), "h0m", "h", 1)
	}
	return value
}

// columns formats names and their descriptions, which begin after nameWidth columns.
func columns(rows [][2]string, nameWidth, width int) string {
	var b strings.Builder
	indent := strings.Repeat(" ", nameWidth+4)
	for _, row := range rows {
		first := fmt.Sprintf("  %-*s  ", nameWidth, row[0])
		if len(row[0]) > nameWidth {
			b.WriteString("  " + row[0] + "\n")
			first = indent
		}
		for line := range strings.Lines(display.Wrap(strings.Fields(row[1]), first, indent, "", width)) {
			// A word that does not fit in the column, such as a URL, extends to the left.
			if excess := utf8.RuneCountInString(line) - 1 - width; excess > 0 && strings.HasPrefix(line, indent) {
				line = line[min(excess, len(indent)):]
			}
			b.WriteString(line)
		}
	}
	return b.String()
}

func indentOf(line string) string { return line[:len(line)-len(strings.TrimLeft(line, " \t"))] }

// reflow wraps the prose in text. Indented lines keep their layout if they fit.
func reflow(text string, width int) string {
	var b strings.Builder
	var prose []string
	flush := func() {
		if len(prose) > 0 {
			b.WriteString(display.Wrap(prose, "", "", "", width))
		}
		prose = nil
	}
	for line := range strings.SplitSeq(strings.Trim(text, "\n"), "\n") {
		indent := indentOf(line)
		if line != "" && indent == "" {
			if strings.HasPrefix(line, "- ") {
				flush()
			}
			prose = append(prose, strings.Fields(line)...)
			continue
		}
		flush()
		if utf8.RuneCountInString(line) <= width {
			b.WriteString(line + "\n")
		} else {
			b.WriteString(display.Wrap(strings.Fields(line), indent, indent+"    ", "", width))
		}
	}
	flush()
	return b.String()
}

// wrapExamples wraps shell commands and comments such that they can still be pasted into a shell.
func wrapExamples(text string, width int) string {
	var b strings.Builder
	for line := range strings.SplitSeq(strings.Trim(text, "\n"), "\n") {
		indent := indentOf(line)
		comment, isComment := strings.CutPrefix(line, indent+"# ")
		switch {
		case utf8.RuneCountInString(line) <= width:
			b.WriteString(line + "\n")
		case isComment:
			b.WriteString(display.Wrap(strings.Fields(comment), indent+"# ", indent+"# ", "", width))
		default:
			b.WriteString(display.Wrap(shellWords(line), indent, "      ", ` \`, width))
		}
	}
	return b.String()
}

// shellWords splits line at the spaces outside quotes. The words keep their quotes, and a trailing
// comment or backslash stays with the word before it.
func shellWords(line string) (words []string) {
	var quote rune
	start := -1
	for i, r := range line + " " {
		switch {
		case r == ' ' && quote == 0:
			if start >= 0 {
				words, start = append(words, line[start:i]), -1
			}
			continue
		case start < 0 && len(words) > 0 && (r == '#' || line[i:] == `\`):
			words[len(words)-1] += " " + line[i:]
			return words
		case r == quote:
			quote = 0
		case quote == 0 && (r == '\'' || r == '"'):
			quote = r
		}
		if start < 0 {
			start = i
		}
	}
	if start >= 0 { // the quote continues on the next line
		words = append(words, line[start:])
	}
	return words
}
