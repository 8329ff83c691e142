package cli

import (
	"io"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

// fullRoot returns the command tree as the user sees it.
func fullRoot() *cobra.Command {
	root := newRoot(nil)
	addBuiltins(root)
	return root
}

// eachCommand calls fn for cmd and all visible commands below it, in the order of the help.
func eachCommand(cmd *cobra.Command, fn func(*cobra.Command)) {
	fn(cmd)
	for _, g := range groupedCommands(cmd) {
		for _, sub := range g.commands {
			eachCommand(sub, fn)
		}
	}
}

func TestHelp_PutsEveryCommandInAGroup(t *testing.T) {
	groups := groupedCommands(fullRoot())
	if len(groups) != len(commandGroups) {
		t.Fatalf("%s is in no group", groups[len(groups)-1].commands[0].Name())
	}
	for i, g := range groups {
		if len(g.commands) != len(commandGroups[i].commands) {
			t.Errorf("the group %q names a command that does not exist", g.title)
		}
	}
}

func TestHelp_DescribesConnectionFlagsOnlyAtTheRoot(t *testing.T) {
	own, connection, _ := strings.Cut(clitest.Run(t, "", "kv", "put", "--help").Out, "\nConnection flags:")
	if !strings.Contains(own, "\n  --cas") || strings.Contains(own, "\n  --http-addr") || strings.Count(connection, "\n") != 1 {
		t.Errorf("own flags:\n%s\nconnection flags:\n%s", own, connection)
	}
	if root := clitest.Run(t, "", "--help").Out; !strings.Contains(root, "\n  --tls-server-name") {
		t.Errorf("the root's help lacks the connection flags:\n%s", root)
	}
}

func TestHelp_ShowsExamplesBeforeTheDetails(t *testing.T) {
	const screen = 24 // lines
	eachCommand(fullRoot(), func(cmd *cobra.Command) {
		help := helpText(cmd, defaultHelpWidth)
		if before, _, found := strings.Cut(help, "\nExamples:\n"); found && strings.Count(before, "\n") >= screen-4 {
			t.Errorf("the examples of %s are not on the first screen:\n%s", cmd.CommandPath(), before)
		}
		for word := range strings.FieldsSeq(description(cmd)) {
			if !strings.Contains(help, word) {
				t.Errorf("the help of %s has lost %q", cmd.CommandPath(), word)
			}
		}
	})
}

func TestHelp_FitsTheWidth(t *testing.T) {
	eachCommand(fullRoot(), func(cmd *cobra.Command) {
		for _, width := range []int{defaultHelpWidth, maxHelpWidth} {
			for line := range strings.SplitSeq(helpText(cmd, width), "\n") {
				if utf8.RuneCountInString(line) > width {
					t.Errorf("%s has a line of more than %d columns:\n%s", cmd.CommandPath(), width, line)
				}
			}
		}
	})
}

func TestHelpWidth_IsBounded(t *testing.T) {
	for columns, want := range map[string]int{"": 80, "x": 80, "60": 60, "5": 40, "300": 100} {
		t.Setenv("COLUMNS", columns)
		if got := helpWidth(io.Discard); got != want {
			t.Errorf("COLUMNS=%s gives the width %d, want %d", columns, got, want)
		}
	}
}

func TestWrapExamples_KeepsCommandsValid(t *testing.T) {
	got := wrapExamples("  # one two three four five\n  holdfast kv put a 'b c d e' --json", 24)
	if want := "  # one two three four\n  # five\n  holdfast kv put a \\\n      'b c d e' --json\n"; got != want {
		t.Errorf("got:\n%swant:\n%s", got, want)
	}
}

// exampleCommands returns the arguments of each holdfast command in an example.
func exampleCommands(example string) (commands [][]string) {
	for line := range strings.SplitSeq(strings.ReplaceAll(example, "\\\n", " "), "\n") {
		if strings.HasPrefix(strings.TrimSpace(line), "#") {
			continue
		}
		var args []string // nil outside a holdfast command
		for _, word := range append(shellWords(line), ";") {
			word, _, _ = strings.Cut(word, " #")
			switch {
			case args == nil && (word == "holdfast" || strings.HasSuffix(word, "(holdfast")):
				args = []string{}
			case args != nil && slices.Contains([]string{"|", ">", ">>", "<", "<<", "&&", "||", "&", ";"}, word), args != nil && strings.HasPrefix(word, "<<"):
				commands, args = append(commands, args), nil
			case args != nil:
				args = append(args, strings.Trim(word, `'")`))
			}
		}
	}
	return commands
}

func TestExamples_ExistAndParse(t *testing.T) {
	long.Skip(t)
	eachCommand(fullRoot(), func(cmd *cobra.Command) {
		shown := cliutil.OnlyGroups(cmd)
		for _, args := range exampleCommands(cmd.Example) {
			root := fullRoot()
			root.SetOut(io.Discard)
			root.PersistentPreRunE = func(c *cobra.Command, _ []string) error { return inherit(c) }
			eachCommand(root, func(c *cobra.Command) { c.PreRunE, c.RunE = nil, func(*cobra.Command, []string) error { return nil } })
			found, normalized, err := normalizeArgs(root, args)
			if err == nil {
				root.SetArgs(normalized)
				err = root.Execute()
			}
			if err != nil {
				t.Errorf("the example %q of %s is rejected: %v", args, cmd.CommandPath(), err)
			}
			shown = shown || found.CommandPath() == cmd.CommandPath()
		}
		if !shown {
			t.Errorf("%s has no example of its own use", cmd.CommandPath())
		}
	})
}
