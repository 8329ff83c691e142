package cliutil

import (
	"io"
	"os"
	"strings"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"github.com/holdfast-db/holdfast/internal/util/problem"
)

// YesHelp is the help text of --yes on commands that use MustConfirm.
const YesHelp = "skip the confirmation prompt"

// DryRunHelp is the help text of a --dry-run flag that lists no keys.
const DryRunHelp = "make all checks, and change nothing"

// MustConfirm reports whether a destructive command asks for a confirmation. Only a person at a terminal is asked:
// in a script, the command does what it says.
func MustConfirm(cmd *cobra.Command, yes bool) bool { return !yes && Interactive(cmd) }

// Interactive reports whether standard input is a terminal, so that a person can confirm.
func Interactive(cmd *cobra.Command) bool {
	in, ok := cmd.InOrStdin().(*os.File)
	return ok && term.IsTerminal(int(in.Fd()))
}

// Attended reports whether a person can see and answer a prompt. A service may have a terminal that no person watches.
func Attended(cmd *cobra.Command) bool {
	keepsRunning := AllSet(cmd, "watch") || AllSet(cmd, "renew")
	return !AllSet(cmd, "yes") && !keepsRunning && Interactive(cmd) && IsTerminal(cmd.ErrOrStderr())
}

// Confirm returns nil if the argument yes is true, or if the user confirms the action at a
// terminal. The last argument describes the action, as in "delete the role x".
func Confirm(cmd *cobra.Command, yes bool, to string) error {
	if yes {
		return nil
	}
	if Interactive(cmd) {
		cmd.PrintErrf("%s? [y/N] ", to)
		line, _ := ReadAnswer(cmd)
		if line = strings.ToLower(strings.TrimSpace(line)); line == "y" || line == "yes" {
			return nil
		}
	}
	return problem.New("use --yes to "+to, "nothing was changed")
}

// ReadAnswer reads one line from the terminal. It reads no further, because the next line answers the next prompt.
func ReadAnswer(cmd *cobra.Command) (string, error) {
	line, err := io.ReadAll(cancelableReader(cmd.Context(), &lineReader{r: cmd.InOrStdin()}))
	return string(line), err
}

// lineReader ends after the first line of r.
type lineReader struct {
	r     io.Reader
	ended bool
}

func (l *lineReader) Read(p []byte) (int, error) {
	if l.ended {
		return 0, io.EOF
	}
	n, err := l.r.Read(p[:min(1, len(p))])
	l.ended = n > 0 && p[0] == '\n'
	return n, err
}
