package cli

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
	"github.com/holdfast-db/holdfast/internal/cli/guard"
	"github.com/holdfast-db/holdfast/internal/cli/keyfile"
)

// checkReplacedExport requires --force to replace a file that has keys outside the exported prefix.
func checkReplacedExport(cmd *cobra.Command, path, prefix string) error {
	if prefix = strings.TrimLeft(prefix, "/"); prefix == "" {
		return nil
	}
	if key, found := keyfile.FindKeyInFile(path, func(key string) bool { return !strings.HasPrefix(key, prefix) }); found {
		return cliutil.Guard(cmd, "force", fmt.Sprintf("the previous %s has keys outside %q, such as %q", path, prefix, key), "check the prefix and the file name")
	}
	return nil
}

// checkExportSize is called before an export with the given number of keys is saved to path. It objects
// if that drops most or all keys of the previous file, which may be their last copy.
func checkExportSize(cmd *cobra.Command, path string, keys uint64) error {
	var before uint64
	keyfile.FindKeyInFile(path, func(string) bool { before++; return false })
	if keys > 0 || before == 0 {
		return guard.CheckFewerKeys(cmd, path, before, keys)
	}
	return cliutil.Guard(cmd, "yes", fmt.Sprintf("there are no keys to save, but the previous %s has keys", path), "check the address and the prefix")
}
