package rolloutcmd

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"regexp"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/problem"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

const (
	pollInterval = 500 * time.Millisecond
	// progressInterval is the least time between two lines of progress within one wave.
	progressInterval = 10 * time.Second
)

func followCommand(id string) string {
	return "holdfast rollout status --follow " + cliutil.ShellQuote(id)
}

// isTemporary reports whether err may end by itself, as it does after a failover.
func isTemporary(err error) bool {
	if e, ok := errors.AsType[*client.UnreachableError](err); ok {
		return !e.Misconfigured()
	}
	if e, ok := errors.AsType[*client.Error](err); ok && e.Code == "" { // from a proxy
		return e.Status >= http.StatusInternalServerError || e.Status == http.StatusTooManyRequests
	}
	return err != nil && cliutil.IsUnavailable(err)
}

// persist repeats a request until it succeeds, is rejected, or the command is interrupted. It warns once.
func persist(cmd *cobra.Command, request func() (command.Rollout, error)) (command.Rollout, error) {
	for first := true; ; first = false {
		r, err := request()
		if !isTemporary(err) || cmd.Context().Err() != nil {
			return r, err
		}
		if first {
			cliutil.Warner(cmd)("retrying until the cluster responds: " + err.Error())
		}
		if !retry.Sleep(cmd.Context(), pollInterval) {
			return r, cmd.Context().Err()
		}
	}
}

// submit sends a request that is safe to repeat until its outcome is known. The cluster may reject a repetition
// because an earlier attempt has succeeded, which tookEffect recognizes from the status of the rollout.
func submit(
	cmd *cobra.Command, c *client.Client, id string, send func() (command.Rollout, error), tookEffect func(command.Rollout) bool,
) (command.Rollout, error) {
	r, err := send()
	if !isTemporary(err) || errors.As(err, new(*client.UnreachableError)) { // the address is probably wrong
		return r, err
	}
	if r, err = persist(cmd, send); err == nil {
		return r, nil
	}
	r, readErr := persist(cmd, func() (command.Rollout, error) { return c.Rollout(cmd.Context(), id) })
	if readErr == nil && tookEffect(r) {
		return r, nil
	}
	if e, ok := errors.AsType[*client.Error](readErr); readErr == nil || (ok && e.Status == http.StatusNotFound) {
		return r, err
	}
	return r, problem.New("check with "+followCommand(id), "the request may have taken effect, in which case the cluster continues with it: %w", err)
}

// follow prints the progress of a rollout until it is over, and fails unless it ends in the wanted state.
// The sites then have the time wait to confirm a rollback. It approves the waves of a release that changes no key.
func follow(cmd *cobra.Command, conn *cliutil.Conn, c *client.Client, r command.Rollout, want command.RolloutState, wait time.Duration) error {
	ctx := cmd.Context()
	var deadline time.Time
	mayApprove := true
	for p := new(progress); !r.State.Over() || (r.Unconfirmed > 0 && !r.Inexact); {
		if r.State.Over() {
			if deadline = cmp.Or(deadline, time.Now().Add(wait)); !time.Now().Before(deadline) {
				break
			}
		}

		approved := false
		if mayApprove && r.Unchanged && r.State == command.RolloutAwaitingApproval {
			_, err := c.ControlRollout(ctx, r.ID, command.RolloutApprove, false) // The next status shows the result.
			approved, mayApprove = err == nil, !errors.Is(err, command.ErrForbidden)
		}
		if !approved {
			if line := p.next(r, time.Now()); line != "" && !conn.JSON {
				cmd.PrintErrln(line)
			}
		}

		retry.Sleep(ctx, pollInterval)
		next, err := persist(cmd, func() (command.Rollout, error) {
			next, err := c.Rollout(ctx, r.ID)
			if isTemporary(err) && r.State.Over() && ctx.Err() == nil {
				return r, nil // an outage does not extend the deadline
			}
			return next, err
		})
		switch {
		case err != nil && r.State.Over():
			return fmt.Errorf("the keys of rollout %s are restored, but not all sites have confirmed them: %w", r.ID, err)
		case err != nil && ctx.Err() != nil:
			remedy := "to follow it again, run " + followCommand(r.ID)
			if r.State != command.RolloutRollingBack {
				remedy += "; to stop it, use holdfast rollout pause or rollback"
			}
			return problem.New(remedy, "%w, but rollout %s continues in the cluster", cliutil.Reword("interrupted", ctx.Err()), r.ID)
		case err != nil:
			return fmt.Errorf("cannot follow rollout %s, which may still be running: %w", r.ID, err)
		case !next.Created.Equal(r.Created):
			return problem.New("see holdfast rollout status", "the result of rollout %s is unknown, because another rollout now has its ID", r.ID)
		}
		r = next
	}

	if r.State == want && !r.Inexact && r.Unconfirmed == 0 {
		return printState(cmd, conn, r)
	}
	if conn.JSON {
		if err := cliutil.WriteJSON(cmd.OutOrStdout(), r); err != nil {
			return err
		}
	}
	return problem.New("see holdfast rollout status "+cliutil.ShellQuote(r.ID), "%s", describeFailure(r))
}

// progress selects the statuses of a rollout that are worth a line.
type progress struct {
	last    command.Rollout
	printed time.Time
}

// figures matches the numbers and durations in a reason, so that a countdown is not taken for news.
var figures = regexp.MustCompile(`\d[\d.hms]*`)

// next returns the line for r, or "". A new wave or state gets a line at once.
func (p *progress) next(r command.Rollout, now time.Time) string {
	if r.State == p.last.State && r.Wave == p.last.Wave {
		same := maps.Equal(r.Counts, p.last.Counts) && figures.ReplaceAllString(r.Reason, "") == figures.ReplaceAllString(p.last.Reason, "")
		if same || now.Sub(p.printed) < progressInterval {
			return ""
		}
	}
	p.last, p.printed = r, now
	subject := fmt.Sprintf("wave %d is ", r.Wave)
	r.Reason = strings.TrimPrefix(r.Reason, subject)
	return now.Format(time.TimeOnly) + "  " + subject + describeState(r)
}
