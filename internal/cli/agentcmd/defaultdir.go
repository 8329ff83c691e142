package agentcmd

import (
	"os"
	"path/filepath"

	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

// defaultDataDirVariable names the environment variable with the data directory of a node that has
// no data-dir setting. The container image sets it. HOLDFAST_DATA_DIR would not do, because it
// overrides the configuration file.
const defaultDataDirVariable = "HOLDFAST_DEFAULT_DATA_DIR"

// dataDir returns the configured data directory, or else the default one.
//
// Older images ignored the data-dir in a configuration file. A node that is upgraded from one must
// not start with an empty directory while its data is in the default one.
func (f agentFlags) dataDir() (string, error) {
	fallback := os.Getenv(defaultDataDirVariable)
	if f.DataDir == "" {
		return fallback, nil
	}
	hasFile := f.config != "" || os.Getenv(cliutil.EnvName("config")) != ""
	if hasFile && fallback != "" && holdsNode(fallback) && !holdsNode(f.DataDir) {
		return "", problem.New("move the contents of "+fallback+" to "+f.DataDir+", or set data-dir to "+fallback,
			"the data directory %s is new, but the default directory %s holds a node's data", f.DataDir, fallback)
	}
	return f.DataDir, nil
}

// holdsNode reports whether dir has the identity file of a node.
func holdsNode(dir string) bool {
	_, err := os.Stat(filepath.Join(dir, "identity.json"))
	return err == nil
}
