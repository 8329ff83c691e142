package http

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	nethttp "net/http"
	"strconv"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/http/fastconn"
	"github.com/holdfast-db/holdfast/http/internal/jsonenc"
	"github.com/holdfast-db/holdfast/internal/httpwire/compact"
	"github.com/holdfast-db/holdfast/internal/httpwire/relay"
	"github.com/holdfast-db/holdfast/internal/httpwire/splice"
	"github.com/holdfast-db/holdfast/internal/util/tcpopt"
)

// resetReply discards the buffered response body.
func (x *Exchange) resetReply() {
	x.out = x.out[:0]
	x.shared.Reset()
}

// buffered returns the size of the buffered response body.
func (x *Exchange) buffered() int64 { return int64(len(x.out) + x.shared.Size()) }

// writeParts sends b with the values that are spliced into it.
func (x *Exchange) writeParts(b []byte, values *splice.List) error {
	if values.Size() == 0 {
		return x.write(b)
	}
	x.limitUnsent()
	for part := range values.Parts(b) {
		x.extendWriteDeadline()
		if err := x.write(part); err != nil {
			return err
		}
	}
	return nil
}

// maxUnsent limits the part of a large response that the kernel holds for a slow client. Socket buffers
// count toward the memory limit of a container.
const maxUnsent = 16 << 10

func (x *Exchange) limitUnsent() {
	if conn, ok := x.Context().Value(connectionKey{}).(*countedConn); ok {
		_ = tcpopt.LimitUnsent(conn, maxUnsent) // the response does not depend on it
	}
}

// sendInChunks prepares for a body of unknown length. net/http needs no such notice.
func (x *Exchange) sendInChunks() {
	if w, ok := x.Writer.(*fastconn.Response); ok {
		w.SendInChunks()
	}
}

// Header values that never change. net/http copies them.
var (
	kindJSON    = []string{"application/json"}
	kindCompact = []string{compact.ContentType}
	kindText    = []string{"text/plain; charset=utf-8"}
	kindNDJSON  = []string{"application/x-ndjson"}
)

// reply sends the buffered body. Like the other reply methods, it is meant to be the result of a
// handler. It returns nil even if the write fails, because the client is then gone and cannot
// receive an error.
func (x *Exchange) reply(status int, kind []string) error {
	if x.effects == onlyChecked && status < nethttp.StatusBadRequest {
		return errUnreviewed
	}
	if x.unconfirmed != nil && status == nethttp.StatusOK {
		return x.unconfirmedResult()
	}
	x.SetHeader("Content-Type", kind[0])
	size := x.buffered()
	if x.indenter != nil {
		x.sendInChunks()
	} else if size > bufferedByServer || status >= nethttp.StatusBadRequest {
		x.SetHeader("Content-Length", strconv.FormatInt(size, 10))
	}
	if x.account != nil {
		x.account.ChargeResponse(size)
	}
	x.begin(status)
	_ = x.writeParts(x.out, &x.shared) // fails only if the client is gone
	x.endIndented()
	return nil
}

// replyJSON sends the buffered body as JSON, indented if the request has the pretty parameter.
func (x *Exchange) replyJSON(status int) error {
	x.indentReply()
	if x.indenter != nil && x.shared.Size() == 0 && len(x.out) <= pieceSize {
		x.out = append(append(x.out[:0:0], x.indenter.Indent(x.out)...), '\n')
		x.indenter = nil
	}
	return x.reply(status, kindJSON)
}

// indentReply turns on indentation for later writes if the request has the pretty parameter.
func (x *Exchange) indentReply() {
	if x.Query.Has(ParamPretty) {
		x.indenter = &jsonenc.Indenter{}
	}
}

// endIndented writes the final newline of a response that was indented during writing.
func (x *Exchange) endIndented() {
	if x.indenter != nil {
		x.indenter = nil
		_ = x.write([]byte{'\n'}) // fails only if the client is gone
	}
}

// ReplyValue sends v as JSON with status 200.
func (x *Exchange) ReplyValue(v any) error { return x.replyStatus(nethttp.StatusOK, v) }

// ReplyBytes sends body with status 200, without copying it.
func (x *Exchange) ReplyBytes(contentType string, body []byte) error {
	pooled := x.out
	defer func() { x.out = pooled }()
	x.out = body
	return x.reply(nethttp.StatusOK, []string{contentType})
}

// replyStatus sends v as JSON.
func (x *Exchange) replyStatus(status int, v any) error {
	b, err := json.Marshal(v)
	if err != nil {
		return err
	}
	x.resetReply()
	x.out = append(x.out, b...)
	return x.replyJSON(status)
}

// replyEmpty sends a status and headers only.
func (x *Exchange) replyEmpty(status int) error {
	if x.effects == onlyChecked && status < nethttp.StatusBadRequest {
		return errUnreviewed
	}
	x.begin(status)
	x.Writer.WriteHeaderNow()
	return nil
}

// beginStream sends the status 200 and the headers of a response whose body follows in pieces.
func (x *Exchange) beginStream() { _ = x.replyEmpty(nethttp.StatusOK) }

// begin sets the response status. The write deadline that was set when the request arrived is
// enough for a quick response, so begin renews it only if the request has taken a while.
func (x *Exchange) begin(status int) {
	if time.Since(x.start) > x.s.cfg.WriteTimeout/4 {
		x.extendWriteDeadline()
	}
	// Shutdown may have started since the request arrived.
	if x.s.stopping.Err() != nil {
		x.closeConnAfter()
	}
	x.noteStranded(status)
	x.Writer.WriteHeader(status)
}

// write sends b in pieces. Each piece of a large response gets its own deadline, so a slow client
// can finish while a stalled client times out.
func (x *Exchange) write(b []byte) error {
	long := len(b) > pieceSize || x.indenter != nil
	for len(b) > 0 {
		n := min(len(b), pieceSize)
		if x.indenter != nil {
			n = min(n, splice.MinSize) // each watcher indents its own copy
		}
		if long {
			x.extendWriteDeadline()
		}
		piece := b[:n]
		if x.indenter != nil {
			piece = x.indenter.Indent(piece)
		}
		if _, err := x.Writer.Write(piece); err != nil {
			return err
		}
		b = b[n:]
	}
	return nil
}

// extendWriteDeadline gives the next write the whole of WriteTimeout.
func (x *Exchange) extendWriteDeadline() {
	// Not every ResponseWriter has deadlines; those of connections do.
	_ = nethttp.NewResponseController(x.Writer).SetWriteDeadline(time.Now().Add(x.s.cfg.WriteTimeout))
}

// appendLateFailure appends err to b as JSON, for the last line of a response that has already
// started with status 200. It records the failure for the logs and the metrics.
func (x *Exchange) appendLateFailure(b []byte, err error) []byte {
	p, known := explain(err)
	if !known {
		x.Log().Error("request failed after its response had started", "method", x.Request.Method, "path", x.loggablePath(), "error", err)
	}
	x.lateStatus = p.Status
	x.countQuotaRejection(p)
	return appendProblem(b, p, true)
}

// finalStatus returns the status of the response, or of a failure after the response had started.
func (x *Exchange) finalStatus() int { return cmp.Or(x.lateStatus, x.Writer.Status()) }

// fail sends the error response for err.
func (x *Exchange) fail(err error) {
	x.requestID()
	if x.Request.Method == nethttp.MethodGet {
		err = x.s.explainAbandoned(err)
	}
	if stale, ok := errors.AsType[*tooStaleError](err); ok {
		x.ReadHeaders(&stale.info, 0)
	}
	p, known := explain(err)
	if !known {
		x.Log().Error("request failed", "method", x.Request.Method, "path", x.loggablePath(), "error", err)
	} else if p.Status >= 500 && x.s.log.IsDebug() {
		x.Log().Debug("request failed", "method", x.Request.Method, "path", x.loggablePath(), "error", err)
	}
	x.countQuotaRejection(p)
	if x.overQuota || (p.Code == command.ErrOnceFull.Code && x.account != nil) {
		x.DelayRejection()
	}
	x.resetReply()
	x.indenter = nil
	if relay.WantsJSON(x.Request.Header) {
		if p.HintInText && x.ifStranded != "" {
			x.SetHeader(relay.HeaderHintInText, "true")
		}
		x.out = appendProblem(x.out, p, false)
		_ = x.reply(p.Status, kindJSON)
		return
	}
	x.out = relay.AppendText(x.out, p.Text, p.Hint, p.HintInText, p.result)
	x.SetHeader("X-Content-Type-Options", "nosniff")
	_ = x.reply(p.Status, kindText)
}

// FailRead sets the headers that describe a failed read, and returns the error for the handler to return.
func (x *Exchange) FailRead(info *command.ReadInfo, err error) error {
	if info.Node != "" {
		x.ReadHeaders(info, 0)
	}
	if errors.Is(err, command.ErrCompacted) {
		x.oldestHeader(info)
	}
	return x.s.explainAbandoned(err)
}

// explainAbandoned returns command.ErrStopping in place of the error of a read that Shutdown has
// canceled. It must not be used for writes, which may have been committed.
func (s *Server) explainAbandoned(err error) error {
	if s.requests.Err() != nil && errors.Is(err, context.Canceled) {
		return command.ErrStopping
	}
	return err
}

// OrNone replaces a nil slice with an empty one, so that it is encoded as [] instead of null.
func OrNone[T any](list []T) []T {
	if list == nil {
		return []T{}
	}
	return list
}

func (x *Exchange) ReplyOrFail(v any, err error) error {
	if err != nil {
		return err
	}
	st := x.s.status.Status()
	x.statusHeaders(&st)
	return x.ReplyValue(v)
}
