package cli

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"slices"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

// readForGuard runs a read on which a guard depends, and passes its error to guardFailedRead. It
// gives up early only if the guard could not stop the command.
func readForGuard(cmd *cobra.Command, subject string, read func(context.Context) error, flags ...string) error {
	ctx := cmd.Context()
	if !cliutil.MustConfirm(cmd, cliutil.AllSet(cmd, flags...)) {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, cliutil.LookupTimeout)
		defer cancel()
	}
	return guardFailedRead(cmd, subject, read(ctx), flags...)
}

// guardFailedRead keeps a failed read from passing for a successful check of subject. It fails on a terminal and
// in strict mode, and otherwise warns. The named flags together confirm all that the check could have found.
func guardFailedRead(cmd *cobra.Command, subject string, err error, flags ...string) error {
	if err == nil || isUnreadable(err) || cliutil.AllSet(cmd, flags...) {
		return nil
	}
	if cmd.Context().Err() != nil || cannotConnect(err) {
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

// cannotConnect reports whether the connection or the TLS handshake has failed at every address, as it would for the next request.
func cannotConnect(err error) bool {
	e, ok := errors.AsType[*client.UnreachableError](err)
	return ok && !slices.ContainsFunc(e.Tries, func(t client.Try) bool {
		op, ok := errors.AsType[*net.OpError](t.Err)
		refused := ok && (op.Op == "dial" || op.Op == "remote error") && !op.Timeout()
		return !refused && !errors.Is(t.Err, http.ErrSchemeMismatch) && !errors.As(t.Err, new(*tls.CertificateVerificationError))
	})
}

// isUnreadable reports whether a read can never succeed: the key does not exist or is invalid, the token or the edge may
// only write it, or the node is too old for the request. Such a write must stay possible without a confirmation.
func isUnreadable(err error) bool {
	if e, ok := errors.AsType[*client.Error](err); ok && e.Status/100 == 4 {
		return e.Status != http.StatusRequestTimeout && e.Status != http.StatusTooManyRequests
	}
	return !cliutil.IsUnavailable(err) && cliutil.ErrorCode(err) != cliutil.CodeFailed
}

// hasNoACLs reports whether err is the response to an ACL request from a node that has ACLs off, or is too old for the request.
func hasNoACLs(err error) bool {
	e, ok := errors.AsType[*client.Error](err)
	return ok && (e.Status == http.StatusUnauthorized || e.Status == http.StatusNotFound)
}
