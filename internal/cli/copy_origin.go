package cli

import (
	"fmt"
	"os"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
	"github.com/holdfast-db/holdfast/internal/cli/keyfile"
	"github.com/holdfast-db/holdfast/internal/cli/origin"
)

// checkExportOrigin requires --force to replace an export of another cluster or root, or a complete export with a partial one.
func checkExportOrigin(cmd *cobra.Command, c *client.Client, path string, next origin.Record) error {
	if !keyfile.HasKeys(path) {
		return nil
	}
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }()
	var hazard string
	switch previous := origin.OfExport(f); {
	case next.Partial && !previous.Partial:
		hazard = fmt.Sprintf("this export omits some keys, but the previous %s is not marked as partial", path)
	case previous.Cluster == next.Cluster:
		return previous.CheckReplacedRoot(cmd, c, path, next.Prefix)
	case previous.Cluster == "":
		hazard = fmt.Sprintf("the previous %s does not record its origin, so it may be an export of another cluster", path)
	case next.Cluster == "":
		hazard = fmt.Sprintf("the previous %s is an export of cluster %s, and this node is too old to name its cluster", path, previous.Cluster)
	default:
		hazard = fmt.Sprintf("the previous %s is an export of cluster %s, but this is cluster %s", path, previous.Cluster, next.Cluster)
	}
	return cliutil.Guard(cmd, "force", hazard, "check the address, the token and the file name")
}
