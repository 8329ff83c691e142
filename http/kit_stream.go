package http

import (
	"cmp"
	"encoding/json"
	"io"
	nethttp "net/http"

	"github.com/holdfast-db/holdfast/command"
)

// LargeBody reads a large request body. The client may pause for up to BodyTimeout between
// reads.
type LargeBody struct {
	x                      *Exchange
	started, ended, broken bool
}

// LargeBody returns the request's body as a stream. The handler must read it to its end, or call DiscardRest.
func (x *Exchange) LargeBody() *LargeBody { return &LargeBody{x: x} }

// Read implements io.Reader.
func (r *LargeBody) Read(b []byte) (int, error) {
	r.started = true
	if !r.ended {
		r.x.extendReadDeadline(r.x.s.cfg.BodyTimeout)
	}
	n, err := r.x.uploadBody().Read(b)
	switch {
	case err == io.EOF:
		// After the end of the body, net/http reads from the connection to detect a disconnect.
		// Clear the deadline so that a timeout is not mistaken for one.
		r.ended = true
		r.x.extendReadDeadline(0)
	case err != nil:
		r.broken = true
		err = r.x.brokenBody(err)
	}
	return n, err
}

// DiscardRest applies discardBody to the part of the body that has not been read.
func (r *LargeBody) DiscardRest() {
	switch {
	case r.ended:
	case r.broken:
		r.x.closeConnAfter()
	default:
		r.x.discardBody(r.started)
	}
}

// BeginStream starts a response with status 200. Its body goes to the result, or is sent with SendLines.
func (x *Exchange) BeginStream(contentType string) io.Writer {
	x.Writer.Header()["Content-Type"] = []string{contentType}
	x.beginStream()
	return streamWriter{x}
}

// streamWriter writes a response without buffering, for as long as the request is authorized. It renews the
// write deadline for each write.
type streamWriter struct{ x *Exchange }

func (w streamWriter) Write(b []byte) (int, error) {
	if err := w.x.Reauthorize(); err != nil {
		return 0, err
	}
	w.x.extendWriteDeadline()
	return w.x.Writer.Write(b)
}

// AddLine buffers one line of JSON for SendLines. v must be a plain struct, which cannot fail to encode.
func (x *Exchange) AddLine(v any) {
	b, _ := json.Marshal(v)
	x.out = append(append(x.out, b...), '\n')
}

// SendLines sends the buffered lines of a stream. If more will follow, it then gives way to other clients, and
// returns command.ErrStopping during a shutdown.
func (x *Exchange) SendLines(more bool) error {
	x.extendWriteDeadline()
	x.chargePiece(len(x.out))
	err := cmp.Or(x.write(x.out), nethttp.NewResponseController(x.Writer).Flush())
	x.resetReply()
	if !more {
		return err
	}
	if err == nil && x.s.stopping.Err() != nil {
		err = command.ErrStopping
	}
	x.betweenPages()
	return err
}

// LateFailure records the failure of a stream that has begun, and returns it as JSON for the last line.
func (x *Exchange) LateFailure(err error) json.RawMessage { return x.appendLateFailure(nil, err) }
