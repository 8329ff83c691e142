package cliutil

import (
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"
)

// VisibleSecrets returns a warning for each flag of cmd whose secret is among the arguments of this process.
func VisibleSecrets(cmd *cobra.Command) (warnings []string) {
	for _, f := range []struct{ name, instead string }{
		{"token", EnvName("token")}, {"join-token", EnvName("join-token")},
		{"from-token", "--from-token-file"}, {"to-token", "--to-token-file"},
	} {
		isFlag := func(arg string) bool { return strings.HasPrefix(arg+"=", "--"+f.name+"=") }
		if onCommandLine(cmd.Flags(), f.name) && slices.ContainsFunc(os.Args, isFlag) {
			warnings = append(warnings, fmt.Sprintf("other users of this host can read --%s in the process list; use %s instead", f.name, f.instead))
		}
	}
	return warnings
}
