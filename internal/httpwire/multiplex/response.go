package multiplex

import (
	"encoding/binary"
	"sync"
	"time"

	"github.com/holdfast-db/holdfast/internal/httpwire/header"
)

// Response is the http.ResponseWriter of a request on a shared connection. It buffers the response.
type Response struct {
	header.Head
	out        *sender
	id         uint32
	repeatable bool // the request is a read
	declined   bool
	dismisses  bool
	prepared   any

	body []byte
}

var responses = sync.Pool{New: func() any { return new(Response) }}

func (w *Response) release() {
	w.Reset()
	*w = Response{Head: w.Head, body: w.body[:0]}
	responses.Put(w)
}

// Prepared returns the result of [Batcher.Prepare] for the request, or nil if the request was not
// in a batch.
func (w *Response) Prepared() any { return w.prepared }

// SetReadDeadline does nothing, because the whole request has already arrived.
func (*Response) SetReadDeadline(time.Time) error { return nil }

// SetWriteDeadline does nothing, because the connection has its own deadlines.
func (*Response) SetWriteDeadline(time.Time) error { return nil }

// Decline tells the client to send the request by plain HTTP instead. The request must have had no
// effect.
func (w *Response) Decline() { w.declined = true }

// Dismiss tells the client to use another connection for its next requests.
func (w *Response) Dismiss() { w.dismisses = true }

// Write implements io.Writer. If the response to a read-only request exceeds maxAnswer, the client is
// told to repeat the request over plain HTTP. A request that modifies data cannot be repeated, so
// its long response is sent in chunks, interleaved with other responses.
func (w *Response) Write(b []byte) (int, error) {
	w.WriteHeaderNow()
	if w.declined || (w.repeatable && len(w.body)+len(b) > maxAnswer) {
		w.Decline()
		return 0, ErrElsewhere
	}
	rest := b
	for room := maxAnswer - len(w.body); len(rest) > room; room = maxAnswer {
		piece := func(to []byte) []byte { return append(append(to, w.body...), rest[:room]...) }
		if err := w.out.send(w.id, kindChunk, piece, false); err != nil {
			return len(b) - len(rest), err
		}
		w.body, rest = w.body[:0], rest[room:]
	}
	w.body = append(w.body, rest...)
	return len(b), nil
}

// append appends the payload of the answer frame to b.
func (w *Response) append(b []byte) []byte {
	var room [256]byte
	fields := room[:0]
	for _, f := range w.Fields() {
		fields = appendField(fields, f.Name, f.Value)
	}
	b = appendText(binary.AppendUvarint(b, uint64(w.Status())), fields)
	return append(b, w.body...)
}
