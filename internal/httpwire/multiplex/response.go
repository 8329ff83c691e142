package multiplex

import (
	"encoding/binary"
	"sync"
	"time"

	"github.com/holdfast-db/holdfast/internal/httpwire/header"
)

// Response gathers an answer.
type Response struct {
	header.Head
	line       *line
	id         uint32
	repeatable bool // the request is a read
	declined   bool
	prepared   any

	body []byte
}

var responses = sync.Pool{New: func() any { return new(Response) }}

func (w *Response) release() {
	w.Reset()
	*w = Response{Head: w.Head, body: w.body[:0]}
	responses.Put(w)
}

// Prepared is what the Batcher has prepared for the request; nil when it was in no batch.
func (w *Response) Prepared() any { return w.prepared }

// SetReadDeadline does nothing: the request has come whole.
func (*Response) SetReadDeadline(time.Time) error { return nil }

// SetWriteDeadline does nothing: the line has deadlines of its own.
func (*Response) SetWriteDeadline(time.Time) error { return nil }

// Decline has the client make the request by HTTP alone. The request must have had no effect.
func (w *Response) Decline() { w.declined = true }

// Write implements io.Writer. A read with a long answer is declined. A write cannot be made again:
// its long answer leaves in pieces, between the answers of others.
func (w *Response) Write(b []byte) (int, error) {
	w.WriteHeaderNow()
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
	fields := room[:0]
	for _, f := range w.Fields() {
		fields = appendField(fields, f.Name, f.Value)
	}
	b = appendText(binary.AppendUvarint(b, uint64(w.Status())), fields)
	return append(b, w.body...)
}
