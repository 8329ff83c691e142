package main

import (
	"bufio"
	"fmt"
	"os"
	"strings"

	"github.com/spf13/cobra"
	"golang.org/x/term"
)

const yesHelp = "do not ask for confirmation at a terminal"

// MustConfirm reports whether a destructive command has to ask for confirmation. It is for commands
// that scripts may run without --yes.
func mustConfirm(cmd *cobra.Command, yes bool) bool { return !yes && interactive(cmd) }

// interactive reports whether standard input is a terminal, so that a person can confirm.
func interactive(cmd *cobra.Command) bool {
	in, ok := cmd.InOrStdin().(*os.File)
	return ok && term.IsTerminal(int(in.Fd()))
}

// Confirm returns nil if yes is set, or if the user confirms the action at a terminal. to describes
// the action, as in "delete the role x".
func agree(cmd *cobra.Command, yes bool, to string) error {
	if yes {
		return nil
	}
	if interactive(cmd) {
		fmt.Fprintf(cmd.ErrOrStderr(), "%s? [y/N] ", to)
		line, _ := bufio.NewReader(endingWith(cmd.Context(), cmd.InOrStdin())).ReadString('\n')
		if line = strings.ToLower(strings.TrimSpace(line)); line == "y" || line == "yes" {
			return nil
		}
	}
	return refuse("give --yes to "+to, "nothing was changed")
}
