package agentcmd

import (
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/internal/app/cli/cliutil"
)

// defaultDataDirVariable names the environment variable with the data directory of a node that has
// no data-dir setting. The container image sets it. HOLDFAST_DATA_DIR would not do, because it
// overrides the configuration file.
const defaultDataDirVariable = "HOLDFAST_DEFAULT_DATA_DIR"

// chooseDataDir applies the default data directory.
//
// Older images ignored the data-dir in a configuration file. A node that is upgraded from one has its
// data in the default directory, and keeps using it. ignored is then the directory in the file.
func (f *agentFlags) chooseDataDir(cmd *cobra.Command) (ignored string) {
	fallback := os.Getenv(defaultDataDirVariable)
	upgraded := fallback != "" && cliutil.SetByFile(cmd, "data-dir") && holdsNode(fallback) && !holdsNode(f.DataDir)
	if f.DataDir == "" || upgraded {
		ignored, f.DataDir = f.DataDir, fallback
	}
	return ignored
}

// holdsNode reports whether dir has the identity file of a node.
func holdsNode(dir string) bool {
	_, err := os.Stat(filepath.Join(dir, "identity.json"))
	return err == nil
}
