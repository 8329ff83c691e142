// Package guard detects likely mistakes that several commands can make, such as a prefix without its
// slash. Most checks report through cliutil.Guard, which decides whether to warn or to stop the command.
package guard

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

// Read runs a read on which a guard depends, and passes its error to FailedRead. It
// gives up early only if the guard could not stop the command.
func Read(cmd *cobra.Command, subject string, read func(context.Context) error, flags ...string) error {
	ctx := cmd.Context()
	if !cliutil.MustConfirm(cmd, cliutil.AllSet(cmd, flags...)) {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, cliutil.LookupTimeout)
		defer cancel()
	}
	return FailedRead(cmd, subject, read(ctx), flags...)
}

// FailedRead keeps a failed read from passing for a successful check of subject. It fails on a terminal and
// in strict mode, and otherwise warns. The named flags together confirm all that the check could have found.
func FailedRead(cmd *cobra.Command, subject string, err error, flags ...string) error {
	if err == nil || IsUnreadable(err) || cliutil.AllSet(cmd, flags...) {
		return nil
	}
	if cmd.Context().Err() != nil || CannotConnect(err) {
		return err
	}
	if !cliutil.MustConfirm(cmd, cliutil.AllSet(cmd, "dry-run")) {
		cliutil.Warner(cmd)(fmt.Sprintf("cannot check %s: %v", subject, err))
		return nil
	}
	advice := "try again later or at another node"
	if cliutil.ErrorCode(err) == cliutil.CodeUnreachable {
		advice = cliutil.Remedy(err)
	}
	if len(flags) > 0 {
		advice += ", or skip the check with"
	}
	for _, flag := range flags {
		advice += " --" + flag
	}
	return problem.New(advice, "cannot check %s, so nothing was changed: %w", subject, err)
}

// CannotConnect reports whether the connection or the TLS handshake has failed at every address, as it would for the next request.
func CannotConnect(err error) bool {
	e, ok := errors.AsType[*client.UnreachableError](err)
	return ok && !slices.ContainsFunc(e.Tries, func(t client.Try) bool {
		op, ok := errors.AsType[*net.OpError](t.Err)
		refused := ok && (op.Op == "dial" || op.Op == "remote error") && !op.Timeout()
		return !refused && !errors.Is(t.Err, http.ErrSchemeMismatch) && !errors.As(t.Err, new(*tls.CertificateVerificationError))
	})
}

// IsUnreadable reports whether a read can never succeed: the key does not exist or is invalid, the token or the edge may
// only write it, or the node is too old for the request. Such a write must stay possible without a confirmation.
func IsUnreadable(err error) bool {
	if e, ok := errors.AsType[*client.Error](err); ok && e.Status/100 == 4 {
		return e.Status != http.StatusRequestTimeout && e.Status != http.StatusTooManyRequests
	}
	return !cliutil.IsUnavailable(err) && cliutil.ErrorCode(err) != cliutil.CodeFailed
}

// HasNoACLs reports whether err is the response to an ACL request from a node that has ACLs off, or is too old for the request.
func HasNoACLs(err error) bool {
	e, ok := errors.AsType[*client.Error](err)
	return ok && (e.Status == http.StatusUnauthorized || e.Status == http.StatusNotFound)
}

// TokenRoot returns origin.Root for c's token. A node that is cut off can report it too.
func TokenRoot(ctx context.Context, c *client.Client) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, cliutil.LookupTimeout)
	defer cancel()
	token, _, err := c.Token(ctx, "self", client.Stale())
	if e, ok := errors.AsType[*client.Error](err); err != nil && (!ok || e.Status != http.StatusUnauthorized) { // That status means that ACLs are off.
		return "", err
	}
	return cmp.Or(strings.ReplaceAll(token.Root, command.SitePlaceholder, c.RootSite()), "/"), nil
}

// This file has the checks that compare a command with the jobs that the cluster lists or remembers.

// CopyJobs returns the jobs that write keys, oldest first, if the token may list them. The flags are those of Read.
func CopyJobs(cmd *cobra.Command, c *client.Client, flags ...string) (jobs []command.Job, err error) {
	err = Read(cmd, "the cluster's jobs", func(ctx context.Context) (err error) {
		jobs, err = c.JobsWithEnded(ctx)
		return err
	}, flags...)
	slices.SortFunc(jobs, func(a, b command.Job) int { return a.Created.Compare(b.Created) })
	return slices.DeleteFunc(jobs, func(j command.Job) bool { return j.Kind == command.JobCompare }), err
}

// A restore without a preview is compared key by key only within these limits, because that uploads the
// file a second time and delays the recovery.
const (
	QuickPlanBytes = 16 << 20
	QuickPlanTime  = 10 * time.Second
)
