package client

import (
	"cmp"
	"encoding/json"
	"errors"
	"net/http"
	"strconv"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/httpwire/heartbeat"
	"github.com/holdfast-db/holdfast/internal/httpwire/multiplex"
	"github.com/holdfast-db/holdfast/internal/httpwire/relay"
)

// answerFunc takes the place of the value into which a response is decoded. The body is valid only during the call.
type answerFunc func(multiplex.Answer)

// WriteError responds to the request with an error of the client, in the form that a node would use. If no node that could
// serve the request has responded, the status is 500 and the code is "unreachable".
func WriteError(w http.ResponseWriter, in *http.Request, err error) {
	writeAnswer(w, in, errorAnswer(err))
}

// errorAnswer returns the response for err, with the error in JSON.
func errorAnswer(err error) multiplex.Answer {
	e, ok := errors.AsType[*Error](err)
	if ok && e.unreached != nil { // The refusal of a node at another site must not look final.
		err = siteDownError{e}
	}
	switch known, isKnown := errors.AsType[*command.Error](err); {
	case errors.As(err, new(*UnreachableError)) || (!ok && !isKnown):
		e = &Error{Code: codeUnreachable, Message: err.Error(), Hint: "check the nodes, and the addresses and certificates of holdfast proxy"}
	case !ok:
		e = &Error{Code: known.Code, Message: err.Error(), Hint: known.Hint}
	case e.response != nil:
		return multiplex.Answer{Status: e.Status, Fields: multiplex.FieldsOf(e.response.header), Body: e.response.body}
	}
	body, _ := json.Marshal(map[string]string{"error": e.Code, "message": e.Message, "hint": e.Hint}) // Strings always marshal.
	fields := multiplex.Fields("").With("Content-Type", acceptJSON).With(relay.HeaderHintInText, "true")
	return multiplex.Answer{Status: cmp.Or(e.Status, http.StatusInternalServerError), Fields: fields, Body: body}
}

// writeAnswer writes a whole response. It turns a JSON error into plain text, unless the request has asked for JSON.
func writeAnswer(w http.ResponseWriter, in *http.Request, a multiplex.Answer) {
	var wire wireError
	if a.Status >= http.StatusBadRequest && !relay.WantsJSON(in.Header) && json.Unmarshal(a.Body, &wire) == nil && wire.Error != "" {
		withHint := a.Response().Header[relay.HeaderHintInText] != nil
		a.Body = relay.AppendText(nil, wire.Message, wire.Hint, withHint, wire.Result)
		a.Fields = a.Fields.With("Content-Type", "text/plain; charset=utf-8").With("X-Content-Type-Options", "nosniff")
	}
	if a.Status != http.StatusNotModified {
		a.Fields = a.Fields.With("Content-Length", strconv.Itoa(len(a.Body)))
	}
	writeHead(w, a.Status, a.Fields)
	if len(a.Body) > 0 {
		_, _ = w.Write(a.Body) // This fails only if the caller is gone.
	}
}

// writeHead writes a node's status and header, without the fields that concern only the connection to it. A later field
// replaces an earlier one.
func writeHead(w http.ResponseWriter, status int, fields multiplex.Fields) {
	set := func(name, value string) { w.Header()[name] = []string{value} }
	if quick, ok := w.(interface{ SetHeader(name, value string) }); ok {
		set = quick.SetHeader
	}
	for name, value := range fields.All() {
		switch name {
		case "Connection", "Date", "Upgrade", heartbeat.HeaderStranded, relay.HeaderHintInText:
		default:
			set(name, value)
		}
	}
	w.WriteHeader(status)
}

// flushingWriter sends each write at once.
type flushingWriter struct{ w http.ResponseWriter }

func (f flushingWriter) Write(b []byte) (int, error) {
	n, err := f.w.Write(b)
	return n, cmp.Or(err, http.NewResponseController(f.w).Flush())
}
