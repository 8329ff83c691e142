package cli

import (
	"fmt"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
	"github.com/holdfast-db/holdfast/internal/cli/display"
	"github.com/holdfast-db/holdfast/internal/cli/guard"
	"github.com/holdfast-db/holdfast/internal/cli/keyfile"
	"github.com/holdfast-db/holdfast/internal/cli/origin"
)

// checkNewerExport requires --force if an export, which has the given cliutil.SumOfFile, replaces a different one that may be newer.
func checkNewerExport(cmd *cobra.Command, path, sum string, meta client.Meta) error {
	info, err := os.Stat(path)
	if err != nil || !keyfile.HasKeys(path) || cmd.Flags().Changed("rev") {
		return nil
	}
	if old, _ := cliutil.SumOfFile(path); old == sum {
		return nil
	}
	if previous := origin.At(path); previous.Revision != 0 && previous.Cluster == meta.ClusterID() {
		return guard.CheckOlderData(cmd, path, previous.Revision, max(meta.Index, meta.Applied))
	}
	// A copied file records no revision, so only its time can tell.
	fresh := meta.FreshAsOf
	if meta.StalenessKnown {
		fresh = time.Now().Add(-meta.Staleness)
	}
	if meta.Node == "" || meta.StalenessKnown && meta.Staleness <= client.StalenessLimit || info.ModTime().Before(fresh) {
		return nil
	}
	return cliutil.Guard(cmd, "force", fmt.Sprintf("the previous %s may be newer than the keys at node %s (%s)", path, meta.Node, display.Age(meta)), guard.OlderDataAdvice)
}
