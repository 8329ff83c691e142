// Command holdfast is Holdfast's only binary. It contains the server (holdfast agent), a local
// five-node cluster for experiments (holdfast dev), and the client commands. Package internal/cli
// implements all of them.
package main

import (
	"os"

	"github.com/holdfast-db/holdfast/internal/cli"
	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
)

// version is set in release builds with -ldflags "-X main.version=1.2.3". Without a Git tag,
// deploy/deploy.mk reads the default from this line.
var version = "0.1.0-dev"

// commit is set by the Makefile, the Dockerfile and the release tool. If it is empty, the version
// command shows the revision that the Go toolchain recorded.
var commit string

func main() {
	cliutil.Version, cliutil.Commit = version, commit
	os.Exit(cli.Main())
}
