package http

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	nethttp "net/http"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/http/internal/guard"
	"github.com/holdfast-db/holdfast/http/internal/jsonenc"
)

// Problem is an error with the status, code and texts of an HTTP error response.
type Problem struct {
	Status int
	Code   string // stable, for programs
	reason command.Reason
	Text   string // the cause; the body of a plain-text response
	Hint   string // the suggested remedy
	// HintInText appends the hint to a plain-text response, after the text that clients match.
	HintInText bool
	// local marks a refusal that may concern only this node or its site, so that a client tries its
	// next address.
	local bool
	// plan holds the effects for which a change was refused.
	plan *command.Plan
	// result is the JSON response of a write that is committed despite the problem.
	result []byte
}

func (p *Problem) Error() string { return p.Text }

// Error codes that this package adds to the codes of package command.
const (
	codeBadRequest       = "bad_request"
	codeTooLarge         = "too_large"
	codeReplyTooLarge    = "reply_too_large"
	codeStalled          = "request_stalled"
	codeCancelled        = "request_cancelled"
	codeUnknownPath      = "unknown_path"
	codeUnknownSite      = "unknown_site"
	codeMethodNotAllowed = "method_not_allowed"
	codeNoDatacenter     = "no_datacenter"
	codeInternal         = "internal"
	codeForbidden        = "forbidden" // same as command.ErrForbidden
	CodeTooMany          = "too_many_requests"
	codeTooManyConns     = "too_many_connections"
)

// headerError carries the code of an error that is always sent as plain text. It tells clients
// that a node, and not a proxy, has rejected the request.
const headerError = "X-Holdfast-Error"

// errorRow describes the response for one error code of package command.
type errorRow struct {
	status int
	// bare omits the error's detail from the text, because clients compare the text exactly.
	bare bool
	// detail uses only the error's detail as the text, because that is the wording that clients
	// match.
	detail bool
	// local is the value of problem.local.
	local bool
}

// errorTable maps each error code of package command to its response. Consul's lock clients retry
// only on network errors and on status 500, so all leadership errors use that status.
var errorTable = map[string]errorRow{
	command.ErrNoLeader.Code:       {status: nethttp.StatusInternalServerError, bare: true},
	command.ErrNotLeader.Code:      {status: nethttp.StatusInternalServerError},
	command.ErrOutcomeUnknown.Code: {status: nethttp.StatusInternalServerError},
	command.ErrStopping.Code:       {status: nethttp.StatusInternalServerError},
	command.ErrPeer.Code:           {status: nethttp.StatusInternalServerError},

	command.ErrFenced.Code:        {status: nethttp.StatusInternalServerError},
	command.ErrHomeReachable.Code: {status: nethttp.StatusConflict},
	command.ErrPlanChanged.Code:   {status: nethttp.StatusConflict},

	command.ErrInvalidSession.Code: {status: nethttp.StatusInternalServerError},
	command.ErrInvalidCommand.Code: {status: nethttp.StatusInternalServerError},
	command.ErrSnapshotFile.Code:   {status: nethttp.StatusInternalServerError},

	command.ErrSessionNotFound.Code: {status: nethttp.StatusNotFound},
	command.ErrLockUnconfirmed.Code: {status: nethttp.StatusGone, detail: true},
	command.ErrKeyReused.Code:       {status: nethttp.StatusUnprocessableEntity},
	command.ErrOnceFull.Code:        {status: nethttp.StatusTooManyRequests},

	command.ErrTooManyRequests.Code: {status: nethttp.StatusTooManyRequests},

	command.ErrJournal.Code:        {status: nethttp.StatusInternalServerError},
	command.ErrUnknownJournal.Code: {status: nethttp.StatusNotFound},
	command.ErrNotJournaled.Code:   {status: nethttp.StatusGatewayTimeout},
	command.ErrAwaitTimeout.Code:   {status: nethttp.StatusGatewayTimeout},
	command.ErrNoPointInTime.Code:  {status: nethttp.StatusGone},

	command.ErrNoTarget.Code: {status: nethttp.StatusInternalServerError, detail: true},

	command.ErrAnswerTooLarge.Code: {status: nethttp.StatusBadRequest},
	command.ErrNotAnswered.Code:    {status: nethttp.StatusInternalServerError},
	command.ErrBusy.Code:           {status: nethttp.StatusServiceUnavailable},

	// The leader rejects what a site may not do: use another site's session or token, or violate its
	// policy. A node reports a denial by ACL rules itself, with a problem that is not local.
	command.ErrForbidden.Code: {status: nethttp.StatusForbidden, local: true},
	command.ErrIssuer.Code:    {status: nethttp.StatusBadGateway},
	command.ErrDataFull.Code:  {status: nethttp.StatusInsufficientStorage},
	command.ErrDiskFull.Code:  {status: nethttp.StatusInsufficientStorage},

	command.ErrNotStored.Code: {status: nethttp.StatusInsufficientStorage},

	command.ErrQuotaExceeded.Code:   {status: nethttp.StatusInsufficientStorage},
	command.ErrSchemaViolation.Code: {status: nethttp.StatusUnprocessableEntity},

	command.ErrNotANumber.Code:  {status: nethttp.StatusConflict},
	command.ErrOutOfBounds.Code: {status: nethttp.StatusConflict},
	command.ErrNoTTL.Code:       {status: nethttp.StatusConflict},
	command.ErrKeyExists.Code:   {status: nethttp.StatusConflict},
	command.ErrKeyLocked.Code:   {status: nethttp.StatusConflict},
	command.ErrContended.Code:   {status: nethttp.StatusConflict},

	command.ErrMirrored.Code:        {status: nethttp.StatusLocked},
	command.ErrInvalidRollout.Code:  {status: nethttp.StatusBadRequest},
	command.ErrRolloutNotFound.Code: {status: nethttp.StatusNotFound},
	command.ErrRolloutConflict.Code: {status: nethttp.StatusConflict},

	command.ErrInvalidJob.Code:  {status: nethttp.StatusBadRequest},
	command.ErrJobNotFound.Code: {status: nethttp.StatusNotFound},
	command.ErrRemote.Code:      {status: nethttp.StatusBadGateway},

	command.ErrKeyNotFound.Code:        {status: nethttp.StatusNotFound},
	command.ErrTooStale.Code:           {status: nethttp.StatusServiceUnavailable},
	command.ErrRevisionNotReached.Code: {status: nethttp.StatusGatewayTimeout},
	command.ErrCompacted.Code:          {status: nethttp.StatusGone},
	command.ErrHistoryAway.Code:        {status: nethttp.StatusServiceUnavailable},
	command.ErrCorrupt.Code:            {status: nethttp.StatusInternalServerError},
	command.ErrDiverged.Code:           {status: nethttp.StatusServiceUnavailable},
	command.ErrBehind.Code:             {status: nethttp.StatusInternalServerError},
	command.ErrNotReady.Code:           {status: nethttp.StatusServiceUnavailable},
	command.ErrPaused.Code:             {status: nethttp.StatusServiceUnavailable},
	command.ErrOutsideSubset.Code:      {status: nethttp.StatusMisdirectedRequest},
	command.ErrNotOnEdge.Code:          {status: nethttp.StatusMisdirectedRequest},
	command.ErrUnknownEdge.Code:        {status: nethttp.StatusNotFound},
	command.ErrEdgeUnreachable.Code:    {status: nethttp.StatusBadGateway},
	command.ErrNotLearner.Code:         {status: nethttp.StatusConflict},

	command.ErrWrongCluster.Code:     {status: nethttp.StatusInternalServerError},
	command.ErrWrongIdentity.Code:    {status: nethttp.StatusInternalServerError},
	command.ErrNameInUse.Code:        {status: nethttp.StatusInternalServerError},
	command.ErrNotHome.Code:          {status: nethttp.StatusInternalServerError},
	command.ErrCommandLevel.Code:     {status: nethttp.StatusInternalServerError},
	command.ErrWentBack.Code:         {status: nethttp.StatusInternalServerError},
	command.ErrAhead.Code:            {status: nethttp.StatusServiceUnavailable},
	command.ErrStaleEpoch.Code:       {status: nethttp.StatusInternalServerError},
	command.ErrRemoved.Code:          {status: nethttp.StatusInternalServerError},
	command.ErrTLSRequired.Code:      {status: nethttp.StatusInternalServerError},
	command.ErrWrongCertificate.Code: {status: nethttp.StatusForbidden},
}

// errInternal is the response to an unexpected failure. It hides the cause from the client.
var errInternal = &Problem{
	Status: nethttp.StatusInternalServerError, Code: codeInternal,
	Text: "Internal error", Hint: "check this node's log for the cause",
}

var errNoDatacenter = &Problem{
	Status: nethttp.StatusInternalServerError, Code: codeNoDatacenter,
	Text: "No path to datacenter", Hint: "a cluster has only one datacenter; omit the datacenter, or use the cluster's own",
}

// BadRequest returns a problem with status 400 and a generic hint. Use advise to set a more
// specific hint.
func BadRequest(text string) *Problem {
	return &Problem{Status: nethttp.StatusBadRequest, Code: codeBadRequest, Text: text, Hint: "see /v1/openapi.json for the format of each request"}
}

// Forbidden returns a problem with status 403.
func Forbidden(text, hint string) *Problem {
	return &Problem{Status: nethttp.StatusForbidden, Code: codeForbidden, Text: text, Hint: hint}
}

// TooLarge returns a problem with status 413, for a request or a part of one that exceeds a size
// limit.
func TooLarge(text, hint string) *Problem {
	return &Problem{Status: nethttp.StatusRequestEntityTooLarge, Code: codeTooLarge, Text: text, Hint: hint}
}

// Reworded returns the problem for e with a different text, such as the wording that Consul's
// clients match.
func Reworded(e *command.Error, text string) *Problem {
	return &Problem{Status: errorTable[e.Code].status, Code: e.Code, Text: text, Hint: e.Hint}
}

// Advise returns a copy of p with the given hint.
func (p *Problem) Advise(hint string) *Problem {
	q := *p
	q.Hint = hint
	return &q
}

// Because returns a copy of p with the given reason.
func (p *Problem) Because(r command.Reason) *Problem {
	q := *p
	q.reason = r
	return &q
}

// AsProblem returns the problem that err wraps, or the one for an error of package guard.
func AsProblem(err error) (*Problem, bool) {
	if d, ok := errors.AsType[*guard.Denial](err); ok {
		return &Problem{
			Status:     nethttp.StatusForbidden,
			Code:       codeForbidden,
			reason:     d.Reason,
			Text:       d.Text,
			Hint:       d.Hint,
			HintInText: true,
			local:      d.Local,
		}, true
	}
	if e, ok := errors.AsType[*guard.KeyTooLongError](err); ok {
		return BadRequest(e.Error()), true
	}
	return errors.AsType[*Problem](err)
}

// explain converts err to a problem. The second result is false for an unexpected error. The client
// sees such an error only as an internal error, so the caller should log the cause.
func explain(err error) (p *Problem, known bool) {
	if p, ok := AsProblem(err); ok {
		return p, true
	}
	if e, ok := errors.AsType[*command.Error](err); ok {
		if r, ok := errorTable[e.Code]; ok {
			p = &Problem{Status: r.status, Code: e.Code, reason: e.Reason, Text: e.Error(), Hint: e.Hint, local: r.local}
			if e.Code == command.ErrWrongCertificate.Code { // the error's own hint is for a node that tries to join
				p.Hint = "send the request to a node that has a voter's certificate"
			}
			switch {
			case r.bare:
				p.Text = e.Message
				if e.Code == command.ErrNoLeader.Code && e.Detail != "" {
					p.Hint = e.Detail + "; " + e.Hint
				}
			case e.Reason == command.ReasonLocksUndecided:
				p.Text, p.Hint = e.Detail, "try again"
			case e.Reason == command.ReasonLocksPaused: // not an overload
				p.Text, p.Hint = e.Detail, command.LockPauseRemedy
			case e.Reason == command.ReasonOverShare:
				p.Text, p.Hint = e.Detail, command.OverShareRemedy
			case e.Reason == command.ReasonHourlyQuota:
				p.Hint = command.HourlyQuotaRemedy
			case r.detail && e.Detail != "":
				p.Text = e.Detail
			}
			return p, true
		}
	}
	if errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded) {
		return &Problem{
			Status: nethttp.StatusInternalServerError, Code: codeCancelled,
			Text: "Request was cancelled", Hint: "if the request was a write, it may or may not have happened",
		}, true
	}
	return errInternal, false
}

// appendProblem appends the JSON form of p. withStatus adds the status, for an error inside a
// response whose status line has already been sent.
func appendProblem(b []byte, p *Problem, withStatus bool) []byte {
	b = append(b, `{"error":`...)
	b = jsonenc.AppendString(b, p.Code)
	b = append(b, `,"message":`...)
	b = jsonenc.AppendString(b, p.Text)
	b = append(b, `,"hint":`...)
	b = jsonenc.AppendString(b, p.Hint)
	if p.reason != "" {
		b = jsonenc.AppendString(append(b, `,"reason":`...), string(p.reason))
	}
	if p.plan != nil {
		plan, _ := json.Marshal(p.plan) // it has only strings, numbers and booleans
		b = append(append(b, `,"plan":`...), plan...)
	}
	if p.result != nil {
		b = append(append(b, `,"result":`...), p.result...)
	}
	if p.local {
		b = append(b, `,"local":true`...)
	}
	if withStatus {
		b = append(b, `,"status":`...)
		b = jsonenc.AppendUint(b, uint64(p.Status))
	}
	return append(b, '}')
}

// refusedHere returns a denial after which a client can try its next address.
func refusedHere(hint, format string, args ...any) *Problem {
	return &Problem{Status: nethttp.StatusForbidden, Code: codeForbidden, local: true, Text: "Permission denied: " + fmt.Sprintf(format, args...), Hint: hint}
}
