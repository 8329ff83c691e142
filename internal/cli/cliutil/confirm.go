package cliutil

import (
	"bufio"
	"fmt"
	"os"
	"strings"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"github.com/holdfast-db/holdfast/internal/util/problem"
)

// YesHelp is the help text of --yes on commands that use MustConfirm.
const YesHelp = "skip the confirmation prompt"

// MustConfirm reports whether a destructive command has to ask for confirmation. It is for commands
// that scripts may run without --yes.
func MustConfirm(cmd *cobra.Command, yes bool) bool { return !yes && Interactive(cmd) }

// Interactive reports whether standard input is a terminal, so that a person can confirm.
func Interactive(cmd *cobra.Command) bool {
	in, ok := cmd.InOrStdin().(*os.File)
	return ok && term.IsTerminal(int(in.Fd()))
}

// Confirm returns nil if the argument yes is true, or if the user confirms the action at a
// terminal. The last argument describes the action, as in "delete the role x".
func Confirm(cmd *cobra.Command, yes bool, to string) error {
	if yes {
		return nil
	}
	if Interactive(cmd) {
		fmt.Fprintf(cmd.ErrOrStderr(), "%s? [y/N] ", to)
		line, _ := bufio.NewReader(CancelableReader(cmd.Context(), cmd.InOrStdin())).ReadString('\n')
		if line = strings.ToLower(strings.TrimSpace(line)); line == "y" || line == "yes" {
			return nil
		}
	}
	return problem.New("use --yes to "+to, "nothing was changed")
}
