package fastconn

import (
	"fmt"
	"io"
	nethttp "net/http"
	"net/textproto"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-db/holdfast/internal/httpwire/header"
)

const (
	// maxGathered is the largest response that is buffered and sent in one write. For a larger
	// response, the head and the body are sent separately.
	maxGathered = 16 << 10
	// initialBuffer is the initial capacity of a response buffer.
	initialBuffer = 1 << 10
)

// Response writes the same bytes as the ResponseWriter of net/http. Unless the handler sets
// Content-Length or calls SendInChunks, it must write the body with a single call of Write. Responses are pooled with
// their buffers.
type Response struct {
	header.Head
	c        *conn
	prepared any
	begun    bool // the head is in out or has been sent
	last     bool // close the connection after this response
	chunked  bool
	length   int64
	sent     int64 // body bytes buffered or sent
	out      []byte
	err      error // first write error
}

var responses = sync.Pool{New: func() any {
	return &Response{out: make([]byte, 0, initialBuffer)}
}}

func (w *Response) release() {
	w.Reset()
	*w = Response{Head: w.Head, out: w.out[:0]}
	responses.Put(w)
}

// Prepared returns the result of Config.Prepare for this request.
func (w *Response) Prepared() any { return w.prepared }

// SetReadDeadline sets the deadline of reads from the request's body.
func (w *Response) SetReadDeadline(t time.Time) error {
	w.c.bodyBy = t
	return nil
}

// SetWriteDeadline sets the deadline of all writes that follow.
func (w *Response) SetWriteDeadline(t time.Time) error {
	w.c.writeBy = t
	return w.c.conn.SetWriteDeadline(t)
}

// SendInChunks allows a body of unknown length. It must precede the first Write.
func (w *Response) SendInChunks() { w.chunked = true }

// Write implements io.Writer.
func (w *Response) Write(b []byte) (int, error) {
	w.begin(int64(len(b)))
	if w.chunked {
		if len(b) > 0 { // an empty chunk would end the body
			w.out = fmt.Appendf(w.out, "%x\r\n", len(b))
			w.gather(b)
			w.out = append(w.out, "\r\n"...)
		}
		return len(b), w.err
	}
	w.sent += int64(len(b))
	if w.sent > w.length || !w.hasBody() {
		panic("http: a reply is longer than it was declared")
	}
	w.gather(b)
	return len(b), w.err
}

// gather buffers b, or sends it if it does not fit.
func (w *Response) gather(b []byte) {
	if len(w.out)+len(b) <= maxGathered {
		w.out = append(w.out, b...)
		return
	}
	w.flush()
	w.send(b)
}

func (w *Response) hasBody() bool { return w.Status() != nethttp.StatusNotModified }

// begin appends the response head to the buffer, once. length is the body size to declare if the
// handler has not set Content-Length.
func (w *Response) begin(length int64) {
	if w.begun {
		return
	}
	w.begun = true
	w.WriteHeaderNow()
	fields := w.Fields()
	declared := first(fields, "Content-Length")
	w.length = length
	if declared != "" {
		w.length, _ = strconv.ParseInt(declared, 10, 64)
	}
	w.last = first(fields, "Connection") == "close"
	broken := !w.last && w.c.discard() != nil
	b := append(w.out, "HTTP/1.1 "...)
	b = strconv.AppendInt(b, int64(w.Status()), 10)
	b = append(b, ' ')
	b = append(b, nethttp.StatusText(w.Status())...)
	b = append(b, "\r\n"...)
	b = append(appendFields(b, fields), "Date: "...)
	b = append(b, httpDate(time.Now())...)
	if w.chunked {
		b = append(b, "\r\nTransfer-Encoding: chunked"...)
	} else if declared == "" && w.hasBody() {
		b = append(b, "\r\nContent-Length: "...)
		b = strconv.AppendInt(b, length, 10)
	}
	// The rest of the body could not be read, so the next bytes would not start a request.
	if broken {
		w.last = true
		b = append(b, "\r\nConnection: close"...)
	}
	w.out = append(b, "\r\n\r\n"...)
}

// first returns the first value of the named field, or "" if there is none.
func first(fields []header.Field, name string) string {
	for _, f := range fields {
		if f.Name == name {
			return f.Value
		}
	}
	return ""
}

// appendFields appends fields as net/http does: sorted by name, and each value on one line.
func appendFields(b []byte, fields []header.Field) []byte {
	slices.SortStableFunc(fields, func(a, b header.Field) int { return strings.Compare(a.Name, b.Name) })
	for _, f := range fields {
		b = append(append(b, f.Name...), ": "...)
		value := len(b)
		b = append(b, textproto.TrimString(f.Value)...)
		for i := value; i < len(b); i++ {
			if b[i] == '\r' || b[i] == '\n' {
				b[i] = ' '
			}
		}
		b = append(b, "\r\n"...)
	}
	return b
}

// finish completes the response, and reports whether the connection can be used for another request.
func (w *Response) finish() bool {
	w.begin(0)
	if w.chunked {
		w.out = append(w.out, "0\r\n\r\n"...)
	}
	return w.err == nil && !w.last && (w.chunked || w.sent == w.length)
}

// close sends the buffered bytes, releases the response, and reports whether all writes succeeded.
func (w *Response) close() bool {
	defer w.release()
	w.flush()
	return w.err == nil
}

func (w *Response) flush() {
	w.send(w.out)
	w.out = w.out[:0]
}

// send writes b to the connection. The client has at least three quarters of Config.WriteTimeout to
// accept it.
func (w *Response) send(b []byte) {
	if limit := w.c.s.cfg.WriteTimeout; time.Until(w.c.writeBy) < limit-limit/4 {
		_ = w.SetWriteDeadline(time.Now().Add(limit))
	}
	if w.err == nil {
		_, w.err = w.c.conn.Write(b)
	}
}

// discard reads the part of the body that the handler has not read. Some clients do not read the
// response until they have sent the whole request.
func (c *conn) discard() error {
	for c.unread > 0 {
		var scrap [512]byte
		if _, err := c.Read(scrap[:]); err != nil && err != io.EOF {
			return err
		}
	}
	return nil
}

// cachedDate is the formatted Date header for one second.
type cachedDate struct {
	second int64
	text   string
}

var lastDate atomic.Pointer[cachedDate]

// httpDate returns the value of the Date header. It formats the time at most once per second.
func httpDate(now time.Time) string {
	d := lastDate.Load()
	if d == nil || d.second != now.Unix() {
		d = &cachedDate{now.Unix(), now.UTC().Format(nethttp.TimeFormat)}
		lastDate.Store(d)
	}
	return d.text
}
