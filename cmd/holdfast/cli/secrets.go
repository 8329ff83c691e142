package cli

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/internal/util/problem"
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

// checkTokenFiles rejects a token file that seems to hold another secret, which the command would send to a server.
func checkTokenFiles(cmd *cobra.Command) (err error) {
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if !strings.HasSuffix(f.Name, "token-file") {
			return
		}
		for _, path := range cliutil.FlagValues(f) {
			if kind := cliutil.SecretKind(cliutil.FileHead(path)); kind != "" && err == nil {
				err = problem.New("name the file with the token", "--%s %s looks like %s", f.Name, path, kind)
			}
		}
	})
	return err
}
