package multiplex

import (
	"encoding/binary"
	"net/http"
	"sync"
	"time"
)

// Response gathers an answer.
type Response struct {
	line       *line
	id         uint32
	repeatable bool // the request is a read
	declined   bool

	header  http.Header
	status  int
	written bool
	body    []byte
}

var responses = sync.Pool{New: func() any { return &Response{header: http.Header{}} }}

func (w *Response) release() {
	clear(w.header)
	*w = Response{header: w.header, body: w.body[:0]}
	responses.Put(w)
}

// Header implements http.ResponseWriter.
func (w *Response) Header() http.Header { return w.header }

// Status is the one set last, 200 when none was.
func (w *Response) Status() int {
	if w.status == 0 {
		return http.StatusOK
	}
	return w.status
}

// Written reports whether the head cannot be changed any more.
func (w *Response) Written() bool { return w.written }

// WriteHeader implements http.ResponseWriter.
func (w *Response) WriteHeader(status int) {
	if !w.written {
		w.status = status
	}
}

// WriteHeaderNow makes the head final.
func (w *Response) WriteHeaderNow() { w.written = true }

// SetReadDeadline does nothing: the request has come whole.
func (*Response) SetReadDeadline(time.Time) error { return nil }

// SetWriteDeadline does nothing: the line has deadlines of its own.
func (*Response) SetWriteDeadline(time.Time) error { return nil }

// Decline has the client make the request by HTTP alone. The request must have had no effect.
func (w *Response) Decline() { w.declined = true }

// Write implements io.Writer. A read with a long answer is declined. A write cannot be made again:
// its long answer leaves in pieces, between the answers of others.
func (w *Response) Write(b []byte) (int, error) {
	w.written = true
	if w.declined || w.repeatable && len(w.body)+len(b) > MaxBody {
		w.Decline()
		return 0, ErrElsewhere
	}
	rest := b
	for room := MaxBody - len(w.body); len(rest) > room; room = MaxBody {
		piece := func(to []byte) []byte { return append(append(to, w.body...), rest[:room]...) }
		if err := w.line.send(w.id, kindPiece, piece, false); err != nil {
			return len(b) - len(rest), err
		}
		w.body, rest = w.body[:0], rest[room:]
	}
	w.body = append(w.body, rest...)
	return len(b), nil
}

// append appends the payload of the answer.
func (w *Response) append(b []byte) []byte {
	var room [256]byte
	b = appendText(binary.AppendUvarint(b, uint64(w.Status())), appendHeader(room[:0], w.header))
	return append(b, w.body...)
}
