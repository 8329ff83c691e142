package client

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"

	"github.com/holdfast-db/holdfast/command"
)

// Error is a refusal or failure with a name, mostly one a server gave it.
// errors.Is matches it with the sentinel of package command that has its Code.
type Error struct {
	Address string // of the server; empty when none was asked
	Status  int    // HTTP status; 0 when there was no answer
	Code    string // stable; empty when what answered was not Holdfast
	Message string
	Hint    string // what to do about it; may be empty
	// Applied is, with command.ErrRevisionNotReached, the revision that was
	// reached.
	Applied uint64
	// Oldest is, with command.ErrCompacted, the oldest revision that is kept.
	Oldest uint64
	// Rebuilt: with command.ErrCompacted, the place is of another past than the cluster
	// has now, whose indexes may be lower.
	Rebuilt bool

	sentinel error
	// foreign is set when what answered is no node of Holdfast. It has done nothing.
	foreign bool
	// notFound is set when a 404 says that there is no such key.
	notFound *Meta
}

// Error gives the server's message.
func (e *Error) Error() string { return e.Message }

// Unwrap gives the sentinel, if the code is one of package command.
func (e *Error) Unwrap() error { return e.sentinel }

// fromProxy reports whether a proxy answered in the place of a server. It may have passed the
// request on, unless it does not know the method.
func (e *Error) fromProxy() bool {
	return e.Code == "" && e.Status >= http.StatusInternalServerError && e.Status != http.StatusNotImplemented
}

// throttled reports whether a proxy or an older node rejected the request for its rate or its
// slowness, without an error code.
func (e *Error) throttled() bool {
	return e.Code == "" && (e.Status == http.StatusTooManyRequests || e.Status == http.StatusRequestTimeout)
}

// temporary reports whether the status allows that the same request succeeds later.
func (e *Error) temporary() bool {
	return e.Status >= http.StatusInternalServerError || e.Status == http.StatusTooManyRequests || e.Status == http.StatusRequestTimeout
}

// UnreachableError: no server could be reached, none answered a read, or what
// answered is no node of Holdfast. Nothing was written.
type UnreachableError struct{ Tries []Try }

// Try is one server and why it did not answer.
type Try struct {
	Address string
	Err     error
}

// Error lists every server with its reason.
func (e *UnreachableError) Error() string {
	var each []string
	for _, t := range e.Tries {
		reason := t.Err
		if op, ok := errors.AsType[*net.OpError](reason); ok && op.Op == "dial" {
			reason = op.Err // without the address once more
		}
		each = append(each, fmt.Sprintf("%s (%v)", t.Address, reason))
	}
	return "no node of Holdfast answers: " + strings.Join(each, ", ")
}

// Unwrap gives the reasons.
func (e *UnreachableError) Unwrap() []error {
	var errs []error
	for _, t := range e.Tries {
		errs = append(errs, t.Err)
	}
	return errs
}

// notFoundMeta is the Meta of an answer that there is no such key; nil when err is no such answer.
func notFoundMeta(err error) *Meta {
	if apiErr, ok := errors.AsType[*Error](err); ok {
		return apiErr.notFound
	}
	return nil
}

// hasCode reports whether err is or wraps an *Error with the given code.
func hasCode(err error, code string) bool {
	e, ok := errors.AsType[*Error](err)
	return ok && e.Code == code
}

// unexpectedEOF turns io.EOF into io.ErrUnexpectedEOF and returns any other error unchanged.
func unexpectedEOF(err error) error {
	if errors.Is(err, io.EOF) {
		return io.ErrUnexpectedEOF
	}
	return err
}

// maxErrorBody is far above any error a server sends.
const maxErrorBody = 64 << 10

// codeTooLarge is the code of what exceeds a limit.
const codeTooLarge = "too_large"

// codeCutOff is the code of a response that ended early.
const codeCutOff = "cut_off"

// codeLetters are those of the codes of errors. Other servers have JSON errors, too.
const codeLetters = "abcdefghijklmnopqrstuvwxyz_"

// readError makes an *Error of a reply with an error status: from its JSON
// form, or from the plain text that proxies and other servers send.
func readError(s server, res *http.Response) error {
	b, _ := io.ReadAll(io.LimitReader(res.Body, maxErrorBody))
	var wire struct{ Error, Message, Hint string }
	if json.Unmarshal(b, &wire) != nil || wire.Message == "" || strings.Trim(wire.Error, codeLetters) != "" {
		wire.Error, wire.Hint = res.Header.Get("X-Holdfast-Error"), ""
		wire.Message = strings.Join(strings.Fields(string(b)), " ")
	}
	if wire.Message == "" || strings.Contains(res.Header.Get("Content-Type"), "html") {
		wire.Message = res.Status
	}
	if wire.Error == "" && res.StatusCode == http.StatusRequestHeaderFieldsTooLarge {
		wire.Error = codeTooLarge // a node says so before it knows what is accepted
	}
	meta := parseMeta(s, res.Header)
	e := &Error{
		Address: s.address, Status: res.StatusCode,
		Code: wire.Error, Message: wire.Message, Hint: wire.Hint,
		Applied:  meta.Applied,
		Oldest:   meta.Oldest,
		sentinel: sentinelOf(wire.Error),
	}
	switch {
	case res.StatusCode == http.StatusNotFound && meta.Index > 0:
		e.notFound = &meta
	case e.Code == "" && !e.fromProxy() && !e.throttled() && !meta.fromNode():
		return foreignError(s, res, e.Message)
	}
	return e
}

// sentinelOf finds the error of package command with this code, or nil.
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

// leadingSlashError refuses what would reach another key. No server is asked.
func leadingSlashError(what, key string) error {
	return &Error{
		Code:    "invalid_key",
		Message: fmt.Sprintf("%s %q begins with a slash, which the HTTP API drops", what, key),
		Hint:    "leave the slash away",
	}
}

// cutOffError is the error of an answer of which only a part has come.
func cutOffError(s server, what string, cause error) error {
	return &Error{
		Address: s.address, Code: codeCutOff, Message: fmt.Sprintf("the %s was cut off: %v", what, cause), Hint: "ask again",
		sentinel: cause,
	}
}

// outcomeUnknownError is the error of a write that was sent and not answered.
func outcomeUnknownError(s server, cause error) error {
	return &Error{
		Address:  s.address,
		Code:     command.ErrOutcomeUnknown.Code,
		Message:  fmt.Sprintf("%s did not answer (%v): the write may or may not have happened", s.address, cause),
		Hint:     command.ErrOutcomeUnknown.Hint,
		sentinel: lostResponse{sentinel: command.ErrOutcomeUnknown, cause: cause},
	}
}

// lostResponse matches both the sentinel and what ended the connection.
type lostResponse struct{ sentinel, cause error }

func (l lostResponse) Error() string   { return l.cause.Error() }
func (l lostResponse) Unwrap() []error { return []error{l.sentinel, l.cause} }
