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
	if slices.Contains(longRunning, cliutil.CurrentName(cmd)) || cliutil.AllSet(cmd, "watch") || cliutil.AllSet(cmd, "renew") {
		cliutil.PrintWarnings(cmd, cliutil.VisibleSecrets(cmd))
	}
}

// checkTokenFiles reports a token file that seems to hold another secret, which the command would send to a server.
func checkTokenFiles(cmd *cobra.Command) (err error) {
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if !strings.HasSuffix(f.Name, "token-file") {
			return
		}
		for _, path := range cliutil.FlagValues(f) {
			if kind := cliutil.SecretKind(cliutil.FileHead(path)); kind != "" && err == nil {
				remedy := "name the file with the token, or unset " + cliutil.StrictVariable + " if this is one"
				err = cliutil.WarnOrRefuse(cmd.ErrOrStderr(), problem.New(remedy, "--%s %s looks like %s", f.Name, path, kind))
			}
		}
	})
	return err
}

// valuePrinters lists the commands that print values, each with the flags that must all be set for that.
// It omits those that use cliutil.WriteOutput, which protects their output.
var valuePrinters = flagsByCommand{
	"kv get": nil, "kv history": nil, "kv watch": nil, "kv incr": nil, "txn": nil,
	"kv list": {"long", "json"}, "kv tree": {"values"}, "kv load": {"diff"}, "kv sync": {"diff"},
	"undo": nil, "restore": nil, "recover": nil, "snapshot restore": nil, "backup journal recover": nil,
}

// protectPrintedValues calls cliutil.ProtectValues if cmd can print values.
func protectPrintedValues(cmd *cobra.Command) {
	flags, prints := valuePrinters[cliutil.CurrentName(cmd)]
	if prints && (flags == nil || cliutil.AllSet(cmd, flags...)) && !cliutil.AllSet(cmd, "keys") {
		cliutil.ProtectValues(cmd)
	}
}
