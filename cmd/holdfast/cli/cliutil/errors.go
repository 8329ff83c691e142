package cliutil

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"os"
	"slices"
	"strings"
	"syscall"

	"github.com/agnivade/levenshtein"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

// Explain formats err as one line, with its cause and, if one is known, its remedy.
func Explain(err error) string {
	if refusal, ok := errors.AsType[*Refusal](err); ok { // Its command line must stay as it was typed.
		return Printable(refusal.Error())
	}
	line := err.Error()
	if _, ok := errors.AsType[*problem.Problem](err); !ok { // a Problem's text already includes its remedy
		if ErrorCode(err) == CodeInterrupted {
			line = "interrupted"
		}
		if remedy := Remedy(err); remedy != "" && !strings.Contains(line, remedy) {
			line += "; " + remedy
		}
	}
	return Plain(strings.Join(strings.Fields(line), " "))
}

// unreachableRemedy returns advice for the case that no server responded. It is specific if one of
// the attempts shows a cause, such as a TLS mismatch or a missing port.
func unreachableRemedy(err *client.UnreachableError) string {
	for _, t := range err.Tries {
		var named *client.Error
		var alert *net.OpError
		switch {
		case errors.As(t.Err, &named) && named.Hint != "":
			return named.Hint + " (see --http-addr)"
		case named != nil && named.Code == "" && named.Status >= http.StatusInternalServerError:
			return "check that the proxy can reach a running node, or bypass it with --http-addr or NO_PROXY"
		case errors.As(t.Err, &alert) && alert.Op == "proxyconnect":
			return "check the proxy in HTTPS_PROXY or HTTP_PROXY, or add the nodes to NO_PROXY"
		case errors.As(t.Err, new(x509.UnknownAuthorityError)):
			return "pass the CA certificate with --ca-file; holdfast operator ca prints it on a host that has the cluster secret"
		case errors.As(t.Err, new(x509.CertificateInvalidError)):
			return "check this host's clock, and the validity of the node's certificate"
		case errors.As(t.Err, new(x509.HostnameError)):
			return "use a name from the certificate in --http-addr or --tls-server-name"
		case errors.As(t.Err, &alert) && alert.Op == "remote error" && strings.Contains(alert.Error(), "certificate"):
			return "the node requires a client certificate from a CA in its --client-ca: pass one with --client-cert and --client-key"
		case errors.Is(t.Err, http.ErrSchemeMismatch):
			return "this port does not use TLS: use the node's HTTPS port, or write http:// before the address"
		}
		if bare := !strings.Contains(t.Address, "://"); bare && !strings.Contains(strings.Trim(t.Address, "[]"), ":") {
			return fmt.Sprintf("add the client port (8500 by default), as in --http-addr %s:8500", t.Address)
		}
		if errors.Is(t.Err, syscall.ECONNRESET) || errors.Is(t.Err, io.EOF) {
			if strings.HasPrefix(t.Address, "https://") {
				return t.Address + " has closed the connection: check that it is a client port or, for a load balancer, that a node is ready"
			}
			return fmt.Sprintf("%s may be a peer port or require TLS: set --http-addr to the client port, or write https:// before the address", t.Address)
		}
	}
	if os.Getenv("CONSUL_HTTP_ADDR") != "" && len(err.Tries) > 0 && err.Tries[0].Address == client.DefaultAddress {
		return "CONSUL_HTTP_ADDR is not used: set --http-addr or HOLDFAST_HTTP_ADDR to the address of a running node"
	}
	return "start a node, or set --http-addr or HOLDFAST_HTTP_ADDR to the address of a running node"
}

// statusError is an error with an explicit exit status.
type statusError struct {
	error
	status int
}

func (e *statusError) Unwrap() error { return e.error }

// WithStatus attaches an exit status to err. It returns nil if err is nil.
func WithStatus(status int, err error) error {
	if err == nil {
		return nil
	}
	return &statusError{err, status}
}

// ExitUnavailable is the exit status when no node could serve the request, or when the outcome of a
// write is unknown. All other failures, including negative results, have status 1.
const ExitUnavailable = 2

// rejectionCodes are the error codes of definite rejections, which a retry would repeat. They have
// exit status 1. All other codes mean that a node cannot serve the request now, or that the outcome
// of a write is unknown.
var rejectionCodes = map[string]bool{
	CodeCondition: true, CodeFailed: true, "invalid_key": true, "acl_disabled": true, "changed": true, "unconfirmed": true, "forbidden": true,

	"bad_request": true, "method_not_allowed": true, "no_datacenter": true, "reply_too_large": true,
	"too_large": true, "unknown_path": true, "unknown_site": true,

	command.ErrAnswerTooLarge.Code: true, command.ErrSnapshotFile.Code: true, command.ErrCompacted.Code: true,
	command.ErrHomeReachable.Code: true, command.ErrInvalidCommand.Code: true, command.ErrInvalidSession.Code: true,
	command.ErrJournal.Code: true, command.ErrNoPointInTime.Code: true, command.ErrUnknownJournal.Code: true,
	command.ErrKeyNotFound.Code: true, command.ErrKeyReused.Code: true, command.ErrNoTarget.Code: true,
	command.ErrNotLearner.Code: true, command.ErrPlanChanged.Code: true, command.ErrSessionNotFound.Code: true,
	command.ErrOutsideSubset.Code: true, command.ErrNotOnEdge.Code: true,
	command.ErrInvalidJob.Code: true, command.ErrJobNotFound.Code: true, command.ErrMirrored.Code: true,
	command.ErrInvalidRollout.Code: true, command.ErrRolloutNotFound.Code: true, command.ErrRolloutConflict.Code: true,
	command.ErrNotANumber.Code: true, command.ErrOutOfBounds.Code: true, command.ErrNoTTL.Code: true,
	command.ErrKeyExists.Code: true, command.ErrKeyLocked.Code: true, command.ErrContended.Code: true,
	command.ErrQuotaExceeded.Code: true, command.ErrSchemaViolation.Code: true, command.ErrUnknownEdge.Code: true,

	// These are returned to a node that tries to join a cluster.
	command.ErrCommandLevel.Code: true, command.ErrNameInUse.Code: true, command.ErrNotHome.Code: true,
	command.ErrRemoved.Code: true, command.ErrStaleEpoch.Code: true, command.ErrTLSRequired.Code: true,
	command.ErrWentBack.Code: true, command.ErrWrongCertificate.Code: true, command.ErrWrongCluster.Code: true,
	command.ErrWrongIdentity.Code: true,
}

// ExitStatus returns the exit status for err.
func ExitStatus(err error) int {
	if e, ok := errors.AsType[*statusError](err); ok {
		return e.status
	}
	if rejectionCodes[ErrorCode(err)] {
		return 1
	}
	return ExitUnavailable
}

// Codes returns the error codes that have the given exit status, in alphabetical order.
func Codes(status int) []string {
	codes := slices.AppendSeq([]string{CodeInterrupted, CodeCondition, CodeFailed}, maps.Keys(adviceByCode))
	slices.Sort(codes)
	return slices.DeleteFunc(codes, func(code string) bool { return ExitStatus(&client.Error{Code: code}) != status })
}

// ErrorReport is the JSON form of a failure. Code is stable across releases.
type ErrorReport struct {
	Error struct {
		Code, Message string
		Partial       bool             `json:",omitempty"`
		Effects       []command.Effect `json:",omitempty"`
	}
}

// ErrPartial marks a negative result that rests on incomplete data. It sets Partial in an ErrorReport.
var ErrPartial = errors.New("the result is partial")

// NewErrorReport returns the JSON form of err.
func NewErrorReport(err error) (r ErrorReport) {
	r.Error.Code, r.Error.Message, r.Error.Partial = ErrorCode(err), Explain(err), errors.Is(err, ErrPartial)
	if refusal, ok := errors.AsType[*Refusal](err); ok {
		r.Error.Effects = refusal.Effects
	}
	return r
}

// Error codes for failures that have no code in the HTTP API.
const (
	CodeUnreachable = "unreachable"
	CodeInterrupted = "interrupted"
	CodeCondition   = "condition_failed"
	CodeFailed      = "failed"
)

// ErrorCode returns the code of err. For an error from a node, that is the code of the HTTP API.
func ErrorCode(err error) string {
	var named *client.Error
	var shared *command.Error
	switch {
	case errors.Is(err, ErrCondition), errors.Is(err, ErrTxn):
		return CodeCondition
	case errors.As(err, new(*client.UnreachableError)):
		return CodeUnreachable
	case errors.As(err, &named) && named.Code != "":
		return named.Code
	case errors.As(err, &shared):
		return shared.Code
	case errors.Is(err, context.Canceled):
		return CodeInterrupted
	}
	return CodeFailed
}

// DidYouMean returns advice for a user who typed an unknown name, which is passed as got. It
// suggests the closest known name, with the string before prepended to it. If no known name is
// close, it returns fallback.
func DidYouMean(got string, known []string, before, fallback string) string {
	if best := closest(got, known); best != "" {
		return fmt.Sprintf("did you mean %s%s?", before, best)
	}
	return fallback
}

// closest returns the first of the known words that are most similar to got, or "" if none is similar.
func closest(got string, known []string) string {
	best, distance := "", max(2, len(got)/3)+1
	for _, k := range known {
		d := levenshtein.ComputeDistance(strings.ReplaceAll(strings.ToLower(got), "_", "-"), strings.ReplaceAll(k, "_", "-"))
		if strings.HasPrefix(k, got) && len(got) > 1 {
			d = min(d, 1)
		}
		if d < distance {
			best, distance = k, d
		}
	}
	return best
}

// ErrNo makes a command exit without an error message, with status 1 unless WithStatus sets another.
// A command returns it after it has printed a negative result.
var ErrNo = errors.New("no")

// ErrCondition reports that a check-and-set write found another revision.
var ErrCondition = errors.New("--cas does not match")

// ErrTxn reports that a transaction was rolled back.
var ErrTxn = errors.New("the transaction was rolled back")

// rewordedError replaces the text of an error.
type rewordedError struct {
	text string
	err  error
}

func (e *rewordedError) Error() string { return e.text }

func (e *rewordedError) Unwrap() error { return e.err }

// Reword returns an error that wraps err, but has text as its message.
func Reword(text string, err error) error { return &rewordedError{text, err} }

// ExitUncheckable is the exit status when a check could not be performed.
const ExitUncheckable = 2

// IsUnavailable reports whether err means that no node is available to serve the request.
func IsUnavailable(err error) bool {
	return ExitStatus(err) == ExitUnavailable
}

// ExitDrift is the exit status when --dry-run --exit-code finds that the keys differ from their files.
const ExitDrift = 5

// ExitLockLost is the exit status when the lock was lost while the child command ran. ExitLockHeld is the
// exit status when --try was given and another session holds the lock.
const (
	ExitLockLost = 3
	ExitLockHeld = 4
)

// IsUnreadable reports whether a read can never succeed: the key does not exist or is invalid, or the token or the edge may
// only write it. Such a write must stay possible without a confirmation.
func IsUnreadable(err error) bool {
	if e, ok := errors.AsType[*client.Error](err); ok && e.Status/100 == 4 {
		return e.Status != http.StatusRequestTimeout && e.Status != http.StatusTooManyRequests
	}
	return !IsUnavailable(err) && ErrorCode(err) != CodeFailed
}

// HasNoACLs reports whether err is the response to an ACL request from a node that has ACLs off, or is too old for the request.
func HasNoACLs(err error) bool {
	e, ok := errors.AsType[*client.Error](err)
	return ok && (e.Status == http.StatusUnauthorized || e.Status == http.StatusNotFound)
}

// EmptySource returns the error of a command that finds no keys to pass on, as after a prefix has been renamed.
func EmptySource(prefix string) error {
	return problem.New("check the prefix and the token, or add --allow-empty", "found no keys under %q", cmp.Or(prefix, "/"))
}
