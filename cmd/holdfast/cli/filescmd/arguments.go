package filescmd

import (
	"strings"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/feature/delivery/keysync"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

// folderPrefix returns the prefix that an argument stands for. It adds a slash, so that "app" does not
// also match "apple/". The whole store is "/", because "" usually comes from an unset shell variable.
func folderPrefix(arg string) (string, error) {
	switch arg {
	case "":
		return "", problem.New("name a prefix such as app/, or / for the whole store", "the prefix is empty")
	case "/":
		return "", nil
	}
	prefix := strings.TrimSuffix(arg, "/") + "/"
	if err := keysync.CheckKey(prefix); err != nil {
		return "", problem.New("check the order of the arguments, and name a prefix such as app/", "%q is not a valid prefix: %w", arg, err)
	}
	return prefix, nil
}

const allHelp = "confirm that the prefix / is meant to select every key"

// checkWholeStore requires --all if a result of folderPrefix is the whole store, as "$APP/" is if the variable is unset.
func checkWholeStore(cmd *cobra.Command, prefix string) error {
	if prefix != "" {
		return nil
	}
	return needFlag(cmd, "all", `the prefix "/" selects every key`, "check for an unset shell variable")
}

// needFlag returns an error unless the named flag is set.
func needFlag(cmd *cobra.Command, flag, cause, advice string) error {
	if cliutil.AllSet(cmd, flag) {
		return nil
	}
	return cliutil.Doubt(cmd, problem.New(advice+", or add --"+flag, "%s", cause))
}
