package cli

import (
	"slices"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
)

// longRunning lists the commands that may run for hours without --watch or --renew. It omits the agent,
// whose warnings go to its log.
var longRunning = []string{
	"backup journal", "copy compare", "copy jobs follow", "copy mirror", "copy send", "exec", "kv watch", "lock",
	"migrate from", "migrate to", "rollout start",
}

// warnOfVisibleSecrets warns if a long-running command has a secret on its command line. It never
// refuses, because the host may have no other users.
func warnOfVisibleSecrets(cmd *cobra.Command) {
	if slices.Contains(longRunning, cliutil.CommandName(cmd)) || cliutil.AllSet(cmd, "watch") || cliutil.AllSet(cmd, "renew") {
		cliutil.PrintWarnings(cmd, cliutil.VisibleSecrets(cmd))
	}
}
