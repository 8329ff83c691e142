package main

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"syscall"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

var (
	// refuse returns an error that says what is wrong and what to do about it.
	refuse = problem.Refuse
	// fileProblem explains why a file of the user's cannot be used.
	fileProblem = problem.File
)

// explain puts an error in one line: its cause and, when something knows it,
// the remedy.
func explain(err error) string {
	line := err.Error()
	if ours := new(problem.Problem); !errors.As(err, &ours) { // else the remedy is in its text
		if codeOf(err) == codeInterrupted {
			line = "interrupted"
		}
		if remedy := remedyFor(err); remedy != "" && !strings.Contains(line, remedy) {
			line += "; " + remedy
		}
	}
	return strings.Join(strings.Fields(line), " ")
}

// remedyFor is what to do about a failure at the cluster; empty when nothing knows it.
func remedyFor(err error) string {
	var (
		named   *client.Error
		shared  *command.Error
		nowhere *client.UnreachableError
	)
	switch {
	case errors.As(err, &nowhere):
		return reachRemedy(nowhere)
	case errors.As(err, &named):
		return named.Hint
	case errors.As(err, &shared):
		return shared.Hint
	}
	return ""
}

// reachRemedy is what to do when no server answers: more than to start one, if an address says
// why it cannot be one.
func reachRemedy(err *client.UnreachableError) string {
	for _, t := range err.Tries {
		var (
			named    *client.Error
			untold   x509.UnknownAuthorityError
			misnamed x509.HostnameError
			alert    *net.OpError
		)
		switch {
		case errors.As(t.Err, &named) && named.Hint != "":
			return named.Hint + ", with --http-addr"
		case errors.As(t.Err, &untold):
			return "name the file of its authority with --ca-file; on a host that has the cluster's secret, holdfast operator ca prints it"
		case errors.As(t.Err, &misnamed):
			return "use a name that the certificate has, in --http-addr or with --tls-server-name"
		case errors.As(t.Err, &alert) && alert.Op == "remote error" && strings.Contains(alert.Error(), "certificate"):
			return "it wants a valid certificate of the authority in its --client-ca: give one with --client-cert and --client-key"
		case errors.Is(t.Err, http.ErrSchemeMismatch):
			return "it speaks no TLS: write http:// before the address"
		}
		if bare := !strings.Contains(t.Address, "://"); bare && !strings.Contains(strings.Trim(t.Address, "[]"), ":") {
			return fmt.Sprintf("name a port: nodes listen on 8500 unless told otherwise, as in --http-addr %s:8500", t.Address)
		}
		if errors.Is(t.Err, syscall.ECONNRESET) || errors.Is(t.Err, io.EOF) {
			return fmt.Sprintf("%s may be a node's port for other nodes, or want TLS: name that of --http with --http-addr, or write https:// before it", t.Address)
		}
	}
	return "start a node, or name one that runs with --http-addr or HOLDFAST_HTTP_ADDR"
}

// statusError is an error that ends the program with an exit status other than 1.
type statusError struct {
	error
	status int
}

func (e *statusError) Unwrap() error { return e.error }

// withStatus gives err, if it is one, an exit status.
func withStatus(status int, err error) error {
	if err == nil {
		return nil
	}
	return &statusError{err, status}
}

// unanswered is the exit status when nobody could answer, or what became of a write is not known. 1 is
// any other failure, also the answer "no".
const unanswered = 2

// refusals are the codes by which a cluster has answered: it says no, or the request is wrong, and
// would be so at any node. By all other codes a node says that it cannot answer now, or does not know
// what became of a write. docs/CLI.md lists both.
var refusals = map[string]bool{
	codeCondition: true, codeFailed: true, "invalid_key": true, "acl_disabled": true, "changed": true, "forbidden": true,

	"bad_request": true, "method_not_allowed": true, "no_datacenter": true, "reply_too_large": true,
	"too_large": true, "unknown_path": true, "unknown_site": true,

	command.ErrAnswerTooLarge.Code: true, command.ErrArchive.Code: true, command.ErrCompacted.Code: true,
	command.ErrHomeReachable.Code: true, command.ErrInvalidCommand.Code: true, command.ErrInvalidSession.Code: true,
	command.ErrJournal.Code: true, command.ErrNoMoment.Code: true, command.ErrUnknownJournal.Code: true,
	command.ErrKeyNotFound.Code: true, command.ErrKeyReused.Code: true, command.ErrNoTarget.Code: true,
	command.ErrNotLearner.Code: true, command.ErrPlanChanged.Code: true, command.ErrSessionNotFound.Code: true,
	command.ErrInvalidJob.Code: true, command.ErrJobNotFound.Code: true, command.ErrMirrored.Code: true,

	// To a node that wants to enter a cluster.
	command.ErrCommandLevel.Code: true, command.ErrNameInUse.Code: true, command.ErrNotHome.Code: true,
	command.ErrRemoved.Code: true, command.ErrStaleEpoch.Code: true, command.ErrTLSRequired.Code: true,
	command.ErrWentBack.Code: true, command.ErrWrongCertificate.Code: true, command.ErrWrongCluster.Code: true,
	command.ErrWrongIdentity.Code: true,
}

// exitStatus is the status that err ends the program with.
func exitStatus(err error) int {
	if e := new(statusError); errors.As(err, &e) {
		return e.status
	}
	if refusals[codeOf(err)] {
		return 1
	}
	return unanswered
}

// errorReport is a failure for programs. Code is stable.
type errorReport struct {
	Error struct{ Code, Message string }
}

func reportOf(err error) (r errorReport) {
	r.Error.Code, r.Error.Message = codeOf(err), explain(err)
	return r
}

// Codes of failures that no node names.
const (
	codeUnreachable = "unreachable"
	codeInterrupted = "interrupted"
	codeCondition   = "condition_failed"
	codeFailed      = "failed"
)

// codeOf names a failure: as the API does where a node has refused something.
func codeOf(err error) string {
	var (
		named   *client.Error
		shared  *command.Error
		nowhere *client.UnreachableError
	)
	switch {
	case errors.Is(err, errCondition), errors.Is(err, errTxn):
		return codeCondition
	case errors.As(err, &nowhere):
		return codeUnreachable
	case errors.As(err, &named) && named.Code != "":
		return named.Code
	case errors.As(err, &shared):
		return shared.Code
	case errors.Is(err, context.Canceled):
		return codeInterrupted
	}
	return codeFailed
}

// didYouMean is the remedy for a name that is not known: the nearest one that
// is, if any is near, else the fallback.
func didYouMean(got string, known []string, before, fallback string) string {
	best, distance := "", max(2, len(got)/3)+1
	for _, k := range known {
		d := editDistance(strings.ToLower(got), k)
		if strings.HasPrefix(k, got) && len(got) > 1 {
			d = min(d, 1)
		}
		if d < distance {
			best, distance = k, d
		}
	}
	if best == "" {
		return fallback
	}
	return fmt.Sprintf("did you mean %s%s?", before, best)
}

// editDistance counts the insertions, deletions and replacements of bytes that
// turn a into b; - and _ are the same.
func editDistance(a, b string) int {
	a, b = strings.ReplaceAll(a, "_", "-"), strings.ReplaceAll(b, "_", "-")
	row := make([]int, len(b)+1)
	for j := range row {
		row[j] = j
	}
	for i := range len(a) {
		diagonal := row[0]
		row[0] = i + 1
		for j := range len(b) {
			cost := 1
			if a[i] == b[j] {
				cost = 0
			}
			diagonal, row[j+1] = row[j+1], min(row[j+1]+1, row[j]+1, diagonal+cost)
		}
	}
	return row[len(b)]
}
