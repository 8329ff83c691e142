package cli

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
)

// longRunning lists the commands that may run for hours without --watch or --renew. It omits the agent,
// whose warnings go to its log.
var longRunning = []string{"exec", "lock", "journal", "kv watch", "jobs follow", "mirror", "send", "import", "export", "compare"}

// warnOfVisibleSecrets warns if a long-running command has a secret on its command line. It never
// refuses, because the host may have no other users.
func warnOfVisibleSecrets(cmd *cobra.Command) {
	_, name, _ := strings.Cut(cmd.CommandPath(), " ")
	if slices.Contains(longRunning, name) || cliutil.AllSet(cmd, "watch") || cliutil.AllSet(cmd, "renew") {
		cliutil.PrintWarnings(cmd, cliutil.VisibleSecrets(cmd))
	}
}
