// Command holdfast is Holdfast's only binary. It contains the server (holdfast agent), a local
// five-node cluster for experiments (holdfast dev), and the client commands. Package cmd/holdfast/cli
// implements all of them.
package main

import (
	"os"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/cmd/holdfast/ginmode"
)

// version is the version of every kind of build. The Makefile reads it from this line, and
// `make VERSION=1.2.3` overrides it with -ldflags "-X main.version=1.2.3".
var version = "1.0.0"

// commit is set by the Makefile, the Dockerfile and the release tool. If it is empty, the version
// command shows the revision that the Go toolchain recorded.
var commit string

func main() {
	ginmode.Restore()
	cliutil.Version, cliutil.Commit = version, commit
	os.Exit(cli.Main())
}
