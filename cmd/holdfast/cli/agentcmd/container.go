package agentcmd

import (
	"encoding/json"
	"errors"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
)

// chooseAddresses makes all interfaces the default in the container image, where a published port cannot reach loopback.
// With --require-tls, the plain client port stays on loopback.
func (f *agentFlags) chooseAddresses(cmd *cobra.Command) {
	if !cliutil.InContainer() {
		return
	}
	if !f.requireTLS && !cliutil.IsMentioned(cmd.Flags().Lookup("http")) {
		f.HTTP = "0.0.0.0:8500"
	}
	if !cliutil.IsMentioned(cmd.Flags().Lookup("raft")) {
		f.Raft = "0.0.0.0:8300"
	}
}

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
	if fallback != "" && cliutil.SetByFile(cmd, "data-dir") && onlyOnHost(f.DataDir) {
		f.DataDir = fallback
	}
	upgraded := fallback != "" && cliutil.SetByFile(cmd, "data-dir") && holdsNode(fallback) && !holdsNode(f.DataDir)
	if f.DataDir == "" || upgraded {
		ignored, f.DataDir = f.DataDir, fallback
	}
	return ignored
}

// onlyOnHost reports whether dir is the usual data directory of a host, or one inside it, and no volume
// provides it. The image has no /var/lib unless something is mounted there.
func onlyOnHost(dir string) bool {
	_, err := os.Stat("/var/lib")
	return errors.Is(err, fs.ErrNotExist) && strings.HasPrefix(dir+"/", "/var/lib/holdfast/")
}

// holdsNode reports whether dir has the identity file of a node.
func holdsNode(dir string) bool {
	_, err := os.Stat(filepath.Join(dir, "identity.json"))
	return err == nil
}

// serveReadiness responds to health checks until l is closed. See cliutil.ReadinessSocket.
func (n *notifier) serveReadiness(l net.Listener) {
	for {
		conn, err := l.Accept()
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err != nil { // such as a lack of file descriptors
			time.Sleep(100 * time.Millisecond)
			continue
		}
		_ = json.NewEncoder(conn).Encode(n.readiness()) // fits in the socket's buffer
		_ = conn.Close()
	}
}
