package http

import (
	"crypto/rand"
	"strings"
	"time"

	"github.com/hashicorp/go-hclog"
)

// headerRequestID names a request in its answer, the log, the audit log and its trace.
const headerRequestID = "X-Request-Id"

// maxRequestID is the length up to which a client's own id is taken.
const maxRequestID = 128

// wantsID reports whether a request gets its id at once. The others, short ones for one key that nobody will look up,
// get it only if they fail.
func (x *exchange) wantsID(rt *route) bool {
	return !rt.fast || x.s.cfg.Audit != nil || x.r.Header[headerRequestID] != nil || x.s.log.IsDebug()
}

// requestID is the client's id for the request, or a new one. A reply that has not begun will carry it.
func (x *exchange) requestID() string {
	if x.id == "" {
		x.id = strings.Clone(headerValue(x.r.Header, headerRequestID))
		if x.id == "" || len(x.id) > maxRequestID || strings.ContainsFunc(x.id, func(r rune) bool { return r <= ' ' || r > '~' }) {
			x.id = rand.Text()
		}
	}
	if !x.w.Written() {
		x.setHeader(headerRequestID, x.id)
	}
	return x.id
}

// log is for lines about this request.
func (x *exchange) log() hclog.Logger {
	log := x.s.log.With("request_id", x.requestID())
	if x.span != nil {
		log = log.With("trace_id", x.span.SpanContext().TraceID().String())
	}
	return log
}

func (x *exchange) logAnswer() {
	x.log().Trace("request answered", "method", x.r.Method, "path", x.failedPath(), "status", x.w.Status(), "took", time.Since(x.start))
}
