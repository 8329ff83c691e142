package review

import (
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

// RecoverWithoutPause and the texts after it advise on locks that were held before a recovery.
const (
	RecoverWithoutPause = "stop all holders of locks, and run the command with " + cliutil.StrictVariable + "=0"
	LocksStayPaused     = "locks stay paused until you run holdfast operator lock-pause end; first make sure that all earlier holders have stopped"
	UnknownHolders      = "a lock can get a second holder if the first has no TTL, has a longer TTL than the recovered data records, or can still reach the old cluster; " +
		"unless all earlier holders have stopped, run holdfast operator lock-pause indefinite before clients connect"
)

// CheckEarlierHolders precedes a recovery of a running cluster, which cannot know all holders of locks. In
// strict mode it starts an indefinite pause, which outlasts the recovery. Otherwise it names the risk.
func CheckEarlierHolders(cmd *cobra.Command, c *client.Client) error {
	note := UnknownHolders
	if cliutil.Strict() {
		_, err := c.SetLockPause(cmd.Context(), command.IndefinitePause)
		if e, ok := errors.AsType[*client.Error](err); (ok && e.Status == http.StatusNotFound) || errors.Is(err, command.ErrCommandLevel) {
			return problem.New(RecoverWithoutPause, "the recovery was not started, because strict mode pauses locks, and for that all members need protocol version 8")
		} else if err != nil {
			return problem.New("try again, or "+RecoverWithoutPause, "cannot pause locks, so the recovery was not started: %w", err)
		}
		note = "even if this command fails, " + LocksStayPaused
	} else if s, _, err := c.ReplicaStatus(cmd.Context()); err == nil && !s.LocksWithheld {
		if command.IsIndefinite(time.Duration(s.LocksPaused) * time.Millisecond) {
			note = LocksStayPaused
		}
	}
	fmt.Fprintln(cmd.ErrOrStderr(), "note:", note)
	return nil
}
