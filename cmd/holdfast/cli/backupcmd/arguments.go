package backupcmd

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

// AllHelp is the help text of --all for the commands that call CheckPrefix.
const AllHelp = "accept an empty prefix, which selects all keys, or one such as app that also matches apple/"

// CheckPrefix requires --all for an empty prefix, and for one such as "app" that selects keys beside "app/".
func CheckPrefix(cmd *cobra.Command, prefix string, selected []string) error {
	beside := slices.IndexFunc(selected, func(key string) bool { return key != prefix && !strings.HasPrefix(key, prefix+"/") })
	switch {
	case cliutil.AllSet(cmd, "all"), strings.HasSuffix(prefix, "/"):
	case prefix == "":
		return cliutil.Doubt(cmd, problem.New("check for an unset shell variable, or add --all", "the prefix is empty, which means the whole store"))
	case beside >= 0:
		return cliutil.Doubt(cmd, problem.New("end it with a slash, or add --all", "the prefix %q also matches %q", prefix, selected[beside]))
	}
	return nil
}
