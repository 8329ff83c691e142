// Package jobscmd implements holdfast copy and holdfast migrate, whose subcommands start, imitate and
// manage jobs.
package jobscmd

import (
	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
)

// NewCopyCommand returns the command "holdfast copy".
func NewCopyCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "copy",
		Short: "Send, mirror and compare keys between clusters",
		Long: `Send, mirror and compare keys between clusters, and manage the jobs that do so.
To copy keys within a cluster, use "holdfast kv cp". To move from or to Consul
or etcd, use "holdfast migrate".`,
	}
	return cliutil.Group(cmd, newSendCommand(), newMirrorCommand(), newMirrorsCommand(), newCompareCommand(), newJobsCommand())
}
