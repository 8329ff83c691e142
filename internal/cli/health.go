package cli

import (
	"errors"
	"fmt"
	"io"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
	"github.com/holdfast-db/holdfast/internal/cli/display"
)

// followHelp is the part of the help that all commands that follow keys share.
const followHelp = `If the node is cut off from the leader, the command moves to a fresher address
in --http-addr. If there is none, it uses the node's replica and warns on
standard error.`

// newerFilesHelp is the part of the help that the commands that write keys to files share.
const newerFilesHelp = `If the keys may be older than the existing files, and no leader can confirm them,
nothing is written unless --stale is set.`

// reportKeys returns the client.Config.OnHealth of a command that follows keys.
func reportKeys(w io.Writer) func(client.FollowerHealth) {
	return reportHealth(w, "changes of the keys cannot be followed", "the keys are up to date again")
}

// reportLock returns the client.Config.OnHealth of a command that holds a lock or waits for one.
func reportLock(w io.Writer) func(client.FollowerHealth) {
	return reportHealth(w, "the lock cannot be confirmed", "the lock is confirmed again")
}

// reportHealth returns a function that prints one line for each change of health.
func reportHealth(w io.Writer, failing, recovered string) func(client.FollowerHealth) {
	return func(h client.FollowerHealth) {
		switch {
		case errors.Is(h.Err, command.ErrForbidden):
			fmt.Fprintf(w, "warning: %s, because access is denied: %s\n", failing, cliutil.Explain(h.Err))
		case h.Err != nil:
			fmt.Fprintf(w, "warning: waiting for the cluster, because %s: %s\n", failing, cliutil.Explain(h.Err))
		case h.Stale:
			fmt.Fprintf(w, "warning: the keys may be out of date (%s), because node %s at %s is cut off from the leader, behind it, or paused\n", display.Age(h.Meta), h.Meta.Node, h.Meta.Address)
			if h.OtherCluster != "" {
				fmt.Fprintf(w, "warning: skipping %s, where another cluster responds; check --http-addr\n", h.OtherCluster)
			}
		default:
			fmt.Fprintln(w, "holdfast:", recovered)
		}
	}
}
