package http

import (
	"crypto/rand"
	"strings"
	"time"

	"github.com/hashicorp/go-hclog"
)

// headerRequestID carries the ID that identifies a request in its response, the log, the audit log
// and its trace.
const headerRequestID = "X-Request-Id"

// maxRequestID is the maximum length of a request ID that a client supplies.
const maxRequestID = 128

// wantsID reports whether a request gets an ID before it is served. Key requests that are not
// logged and bring no ID of their own get one only if they fail, which keeps the hot path cheap.
func (x *Exchange) wantsID(rt *route) bool {
	return !rt.fast || x.s.cfg.Audit != nil || x.Request.Header[headerRequestID] != nil || x.s.log.IsDebug()
}

// requestID returns the ID that the client has sent or, if that is missing or invalid, a new one.
// It also sets the response header, unless the response has started.
func (x *Exchange) requestID() string {
	if x.id == "" {
		x.id = strings.Clone(headerValue(x.Request.Header, headerRequestID))
		if x.id == "" || len(x.id) > maxRequestID || strings.ContainsFunc(x.id, func(r rune) bool { return r <= ' ' || r > '~' }) {
			x.id = rand.Text()
		}
	}
	if !x.Writer.Written() {
		x.SetHeader(headerRequestID, x.id)
	}
	return x.id
}

// Log returns a logger that adds the request ID and trace ID to each line.
func (x *Exchange) Log() hclog.Logger {
	log := x.s.log.With("request_id", x.requestID())
	if x.span != nil {
		log = log.With("trace_id", x.span.SpanContext().TraceID().String())
	}
	return log
}

func (x *Exchange) logResponse() {
	x.Log().Trace("request completed", "method", x.Request.Method, "path", x.loggablePath(), "status", x.Writer.Status(), "took", time.Since(x.start))
}
