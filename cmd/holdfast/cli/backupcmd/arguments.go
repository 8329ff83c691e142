package backupcmd

import (
	"slices"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

// AllHelp is the help text of --all for the commands that call CheckPrefix.
const AllHelp = "accept an empty prefix, which selects all keys, or one such as app that also matches apple/"

// CheckPrefix requires --all for an empty prefix, and for one such as "app" that selects "apple/a" although "app" or
// "app/" exists.
func CheckPrefix(cmd *cobra.Command, c *client.Client, prefix string, selected []string) error {
	isNeighbour := func(key string) bool { return command.IsNeighbour(prefix, key) }
	switch beside := slices.IndexFunc(selected, isNeighbour); {
	case cliutil.AllSet(cmd, "all"):
	case prefix == "":
		return cliutil.Doubt(cmd, problem.New("check for an unset shell variable, or add --all", "the prefix is empty, which means the whole store"))
	case beside >= 0:
		first, _, _ := c.Keys(cmd.Context(), prefix, "", client.Limit(1)) // An error is no evidence.
		folder, _, _ := c.Keys(cmd.Context(), prefix+"/", "", client.Limit(1))
		if slices.ContainsFunc(slices.Concat(selected, first, folder), func(key string) bool { return !isNeighbour(key) }) {
			return cliutil.Doubt(cmd, problem.New("end it with a slash, or add --all", "the prefix %q also matches %q", prefix, selected[beside]))
		}
	}
	return nil
}
