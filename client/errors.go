package client

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// Error describes a failed request. It usually holds a server's error response, but the client also
// uses it for invalid keys and interrupted responses.
//
// [errors.Is] matches an Error with the sentinel error that has the same code, such as [ErrKeyNotFound].
// Use [errors.As] to read the details.
type Error struct {
	Address string         // the server's address; empty if no request was sent
	Status  int            // the HTTP status; 0 if there was no response
	Code    string         // a stable error code; empty if the response was not from Holdfast
	Reason  command.Reason // tells apart the cases of some codes; usually empty
	Message string
	Hint    string // advice on how to fix the problem; may be empty
	// Applied is the revision that the server had reached, if the error is
	// ErrRevisionNotReached.
	Applied uint64
	// Oldest is the oldest retained revision, if the error is ErrCompacted.
	Oldest uint64
	// Next is the last revision before the gap, if [Client.History] with [InBackup] has failed
	// because Span.To lies in a gap of the backup.
	Next uint64
	// Rebuilt is set, together with ErrCompacted, if a watch cannot resume because its
	// position is not part of the cluster's history. This happens after the cluster was rebuilt,
	// was rolled back to a backup, or promoted another home site. Revisions may now be lower than
	// before.
	Rebuilt bool
	// Plan holds the effects of a change that was refused because of them. See [AllowEffects].
	Plan *command.Plan

	sentinel error
	// retryAfter is the wait that a node asks for after a rate limit, or 0.
	retryAfter time.Duration
	// foreign is set if the response came from a server other than Holdfast, so the request had no
	// effect.
	foreign bool
	// local is set if the refusal concerns only the node that gave it, or that node's site.
	local bool
	// stranded is set if the node is; see package heartbeat.
	stranded bool
	// unreached is set with local if other servers, which might have accepted the request, did not respond.
	unreached *UnreachableError
	// notFound holds the metadata of a 404 response for a missing key, and is nil otherwise.
	notFound *Meta
	// committed and result hold the metadata and the response of a write that has failed with ErrAwaitTimeout.
	committed *Meta
	result    string
	// response is nil unless the error is as a server has sent it.
	response *errorResponse
}

// errorResponse holds the response from which an Error was read, so that WriteError can pass it on.
type errorResponse struct {
	header http.Header
	body   []byte
}

// Error returns e.Message.
func (e *Error) Error() string { return e.Message }

// Unwrap returns the sentinel error for e.Code, or nil if there is none. For an
// interrupted request, the result also matches the underlying cause.
func (e *Error) Unwrap() error { return e.sentinel }

// fromProxy reports whether the error looks like a proxy's response, in which case the request may
// have been forwarded to a node. Status 501 is excluded, because it means that the method was not
// understood.
func (e *Error) fromProxy() bool {
	return e.Code == "" && e.Status >= http.StatusInternalServerError && e.Status != http.StatusNotImplemented
}

// hintTooOld is the remedy for a node that lacks something which all nodes have from command.MinProtocol on.
const hintTooOld = "the node is too old for this client; upgrade it, or use another node"

// tooOldError returns the error for a successful response that shows the node to lack something.
func tooOldError(m Meta, message string) error {
	return &Error{
		Address: m.Address, Status: http.StatusBadRequest, Code: command.ErrCommandLevel.Code, sentinel: command.ErrCommandLevel,
		Message: message, Hint: hintTooOld,
	}
}

// lacksRoute reports whether a node does not know the request's path or method.
func (e *Error) lacksRoute() bool { return e.Code == "unknown_path" || e.Code == "method_not_allowed" }

// throttled reports whether a proxy responded with 429 or 408 and no error code.
func (e *Error) throttled() bool {
	return e.Code == "" && (e.Status == http.StatusTooManyRequests || e.Status == http.StatusRequestTimeout)
}

// mistakes lists the codes that have a status of 500 or above, mostly because they do in Consul, although a retry cannot help.
var mistakes = []string{
	"bad_request", "no_datacenter", command.ErrInvalidSession.Code, command.ErrInvalidCommand.Code, command.ErrQuotaExceeded.Code,
}

// temporary reports whether a retry may succeed.
//
// Apart from mistakes, the status decides, because proxies and newer nodes send errors that have no known class. Besides, a
// class tells whether another node can help: waiting ends idempotency_full, but not outside_subset.
func (e *Error) temporary() bool {
	if slices.Contains(mistakes, e.Code) {
		return false
	}
	return e.unreached != nil || e.Status >= http.StatusInternalServerError || e.Status == http.StatusTooManyRequests || e.Status == http.StatusRequestTimeout
}

// UnreachableError is returned when no Holdfast node responded to a request: each server could not
// be reached, did not respond to a read, or turned out not to be Holdfast. The request had no
// effect. Tries holds the error of each server.
type UnreachableError struct{ Tries []Try }

// Try records a failed attempt to reach one server.
type Try struct {
	Address string
	Err     error
}

// Error lists each server and the reason why it failed.
func (e *UnreachableError) Error() string {
	var each []string
	for _, t := range e.Tries {
		reason := t.Err
		if op, ok := errors.AsType[*net.OpError](reason); ok && op.Op == "dial" {
			reason = op.Err // Avoid repeating the address.
		}
		each = append(each, fmt.Sprintf("%s (%v)", t.Address, reason))
	}
	return "no Holdfast node responded: " + strings.Join(each, ", ")
}

// Unwrap returns the errors of the individual attempts.
func (e *UnreachableError) Unwrap() []error {
	var errs []error
	for _, t := range e.Tries {
		errs = append(errs, t.Err)
	}
	return errs
}

// isLocalRefusal reports whether err is a refusal that concerns only the node that gave it.
func isLocalRefusal(err error) bool {
	e, ok := err.(*Error) // errors.As would also match inside an UnreachableError.
	return ok && e.local
}

// notFoundMeta returns the metadata of the response if err is a 404 for a missing key, and nil
// otherwise.
func notFoundMeta(err error) *Meta {
	if apiErr, ok := errors.AsType[*Error](err); ok {
		return apiErr.notFound
	}
	return nil
}

// hasFailed reports whether err is an error other than the timeout of a wait, after which a write has its results.
func hasFailed(err error) bool { return err != nil && !errors.Is(err, command.ErrAwaitTimeout) }

// hasCode reports whether err is or wraps an *Error with the given code.
func hasCode(err error, code string) bool {
	e, ok := errors.AsType[*Error](err)
	return ok && e.Code == code
}

// withoutURL removes the method and the URL, which the caller knows, from an error of net/http.
func withoutURL(err error) error {
	if ue, ok := errors.AsType[*url.Error](err); ok {
		return ue.Err
	}
	return err
}

// unexpectedEOF turns io.EOF into io.ErrUnexpectedEOF and returns any other error unchanged.
func unexpectedEOF(err error) error {
	if errors.Is(err, io.EOF) {
		return io.ErrUnexpectedEOF
	}
	return err
}

// maxErrorBody limits how much of an error response is read. Nodes send far less.
const maxErrorBody = 64 << 10

// codeTooLarge is the error code for a request that exceeds a size limit.
const codeTooLarge = "too_large"

// codeTooManyRequests is the error code for a request that exceeds a rate limit.
const codeTooManyRequests = "too_many_requests"

// codeUnreachable is the code with which a proxy reports an [UnreachableError].
const codeUnreachable = "unreachable"

// codeCutOff is the code of a response that ended early.
const codeCutOff = "cut_off"

// codeLetters holds the characters of Holdfast's error codes. It helps to tell them from the JSON
// errors of other servers.
const codeLetters = "abcdefghijklmnopqrstuvwxyz_"

// wireError is the JSON form of an error.
type wireError struct {
	Error, Message, Hint string
	Local                bool
	Reason               command.Reason
	Plan                 *command.Plan
	Result               json.RawMessage
}

// readError converts a response with an error status to an *Error. It accepts Holdfast's JSON
// errors and the plain text that proxies and other servers send.
func readError(s server, res *http.Response) error {
	b, _ := io.ReadAll(io.LimitReader(res.Body, maxErrorBody))
	var wire wireError

	if json.Unmarshal(b, &wire) != nil || wire.Message == "" || strings.Trim(wire.Error, codeLetters) != "" {
		wire.Error, wire.Hint, wire.Local = res.Header.Get("X-Holdfast-Error"), "", false
		wire.Message = strings.Join(strings.Fields(string(b)), " ")
	}
	if wire.Message == "" || strings.Contains(res.Header.Get("Content-Type"), "html") {
		wire.Message = res.Status
	}
	if wire.Error == "" && res.StatusCode == http.StatusRequestHeaderFieldsTooLarge {
		// A node sends this status before it has parsed the Accept header, so there is no JSON
		// code.
		wire.Error = codeTooLarge
	}

	meta := parseMeta(s, res.Header)
	e := &Error{
		Address: s.address, Status: res.StatusCode,
		Code: wire.Error, Message: wire.Message, Hint: wire.Hint, Plan: wire.Plan,
		Applied:  meta.Applied,
		Oldest:   meta.Oldest,
		Next:     number(res.Header.Get("X-Holdfast-Next")),
		sentinel: sentinelOf(wire.Error),
		response: &errorResponse{res.Header, b},
		stranded: meta.stranded,
		local:    wire.Local || res.StatusCode == http.StatusMisdirectedRequest,
	}
	e.Reason = wire.Reason
	if known, ok := e.sentinel.(*command.Error); ok && e.Reason != "" {
		e.sentinel = known.Because(e.Reason) // for command.ReasonOf
	}

	switch {
	case e.lacksRoute():
		e.Hint = hintTooOld
	case res.StatusCode == http.StatusNotFound && meta.Index > 0:
		e.notFound = &meta
	case e.Code == command.ErrAwaitTimeout.Code:
		e.committed, e.result = &meta, string(wire.Result)
	case e.Code == codeTooManyRequests:
		seconds, _ := strconv.ParseUint(res.Header.Get("Retry-After"), 10, 16)
		e.retryAfter = time.Duration(seconds) * time.Second
	case e.Code == "" && !e.fromProxy() && !e.throttled() && !meta.fromNode():
		return foreignError(s, res, e.Message)
	}
	return e
}

// sentinelOf returns the sentinel error in package command that has the given code, or nil.
func sentinelOf(code string) error {
	if code == "" {
		return nil
	}
	b, err := json.Marshal(map[string]string{"code": code})
	if err != nil {
		panic(err) // a map of strings always marshals
	}
	if known, ok := errors.AsType[*command.Error](command.DecodeError(b)); ok {
		return known
	}
	return nil
}

// leadingSlashError returns the error for a key or prefix that begins with a slash. The server
// would drop the slash and access a different key.
func leadingSlashError(what, key string) error {
	return &Error{
		Code:    "invalid_key",
		Message: fmt.Sprintf("%s %q must not begin with a slash", what, key),
		Hint:    "remove the leading slash",
	}
}

// cutOffError returns the error for a response stream that ended early.
func cutOffError(s server, what string, cause error) error {
	return &Error{
		Address: s.address, Code: codeCutOff, Message: fmt.Sprintf("the %s was interrupted: %v", what, cause), Hint: "retry the request",
		sentinel: cause,
	}
}

// outcomeUnknownError returns the error for a write that was sent but got no response.
func outcomeUnknownError(s server, cause error) error {
	return &Error{
		Address:  s.address,
		Code:     command.ErrOutcomeUnknown.Code,
		Message:  fmt.Sprintf("%s did not respond (%v): the write may or may not have happened", s.address, cause),
		Hint:     command.ErrOutcomeUnknown.Hint,
		sentinel: lostResponse{sentinel: command.ErrOutcomeUnknown, cause: cause},
	}
}

// lostResponse wraps both a sentinel error and the error that interrupted the request.
type lostResponse struct{ sentinel, cause error }

func (l lostResponse) Error() string   { return l.cause.Error() }
func (l lostResponse) Unwrap() []error { return []error{l.sentinel, l.cause} }
