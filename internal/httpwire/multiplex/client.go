package multiplex

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
)

var (
	// ErrNotGranted: the server does not know the protocol. The connection is closed.
	ErrNotGranted = errors.New("the connection is not upgraded")
	// ErrElsewhere: the request had no effect, and the caller is to make it by HTTP alone.
	ErrElsewhere = errors.New("the request needs a connection of its own")
)

// Request is what is asked.
type Request struct {
	Method string
	Target string // path and query, escaped
	Fields Fields // beside those of the connection
	Body   []byte // at most MaxBody
	// Room takes the answer if it fits, so that callers can use one buffer for many.
	Room []byte

	alone bool // its pool has no other under way
}

// Answer is what came of it.
type Answer struct {
	Status int
	Fields Fields
	Body   []byte
}

// Response is the answer as net/http has it.
func (a Answer) Response() *http.Response {
	h := http.Header{}
	for name, value := range a.Fields.All() {
		h.Add(name, value)
	}
	return &http.Response{
		StatusCode: a.Status, Status: fmt.Sprint(a.Status, " ", http.StatusText(a.Status)), Header: h,
		Body: io.NopCloser(bytes.NewReader(a.Body)), ContentLength: int64(len(a.Body)),
	}
}

// ReadAnswer reads a response of net/http whole, and closes its body.
func ReadAnswer(res *http.Response) (Answer, error) {
	defer func() { _ = res.Body.Close() }()
	body, err := io.ReadAll(res.Body)
	if err != nil {
		return Answer{}, fmt.Errorf("read the answer: %w", err)
	}
	return Answer{Status: res.StatusCode, Fields: FieldsOf(res.Header), Body: body}, nil
}

// Conn is a client's side of a connection. Any number of goroutines may use it.
type Conn struct {
	line    *line
	leaving atomic.Bool // it takes no new requests; set with mu held

	mu       sync.Mutex
	asked    uint32           // guarded by mu; how many requests were sent, and so the id of the last one
	answered uint32           // guarded by mu; how many of them were answered
	calls    map[uint32]*call // guarded by mu
	long     map[uint32]bool  // guarded by mu; the answers that are coming in pieces
	heard    time.Time        // guarded by mu; when a frame came last, or the wait for one began
	free     []*call          // guarded by mu; for requests to come
}

// call is a request that waits for its answer.
type call struct {
	done   chan struct{} // gets one
	kind   byte
	pieces []byte
	answer []byte
	err    error
}

// Open has a new connection to a host upgraded. The fields of header are those of each request.
// limit is how long the server may take none of what is sent.
func Open(ctx context.Context, conn net.Conn, host string, header http.Header, limit time.Duration) (*Conn, error) {
	stop := context.AfterFunc(ctx, func() { _ = conn.SetDeadline(time.Unix(1, 0)) })
	r, err := http.NewRequest(http.MethodGet, "http://"+host+Path, nil)
	if err == nil {
		r.Header = header.Clone()
		r.Header.Set("Connection", "Upgrade")
		r.Header.Set("Upgrade", Protocol)
		err = r.Write(conn)
	}
	in := bufio.NewReaderSize(conn, readBuffer)
	var res *http.Response
	if err == nil {
		res, err = http.ReadResponse(in, r)
	}
	if err == nil && (res.StatusCode != http.StatusSwitchingProtocols || res.Header.Get("Upgrade") != Protocol) {
		err = fmt.Errorf("%w: %s", ErrNotGranted, res.Status)
	}
	if !stop() && err == nil {
		err = context.Cause(ctx)
	}
	if err != nil {
		_ = conn.Close()
		return nil, err
	}
	c := &Conn{line: newLine(conn, limit), calls: map[uint32]*call{}, long: map[uint32]bool{}}
	go c.read(in)
	return c, nil
}

// Usable reports whether the connection takes new requests.
func (c *Conn) Usable() bool { return !c.leaving.Load() }

// Close ends the connection. Requests under way fail.
func (c *Conn) Close() { c.end(net.ErrClosed) }

// Leave ends the connection once all is answered.
func (c *Conn) Leave() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.leaving.Store(true)
	c.closeIfLeft()
}

// closeIfLeft ends a connection that is being left and has no calls. Called with mu held.
func (c *Conn) closeIfLeft() {
	if c.leaving.Load() && len(c.calls) == 0 {
		c.line.fail(net.ErrClosed)
	}
}

// read hands out the answers until the connection ends.
func (c *Conn) read(in *bufio.Reader) {
	for room := make([]byte, maxFrame); ; {
		switch id, kind, payload, err := readFrame(in, room); {
		case err != nil:
			c.end(err)
			return
		case kind == kindLeave:
			c.Leave()
		default:
			if one := c.receive(id, kind, payload); one != nil {
				one.done <- struct{}{}
			}
		}
	}
}

// receive gives a frame to its call, and returns the call if that completes it.
func (c *Conn) receive(id uint32, kind byte, payload []byte) *call {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.heard = time.Now()
	if kind == kindPiece {
		c.long[id] = true
	} else {
		delete(c.long, id)
		c.answered++
	}
	one := c.calls[id]
	if one == nil { // the caller gave up
		return nil
	}
	if kind == kindPiece {
		one.pieces = append(one.pieces, payload...)
		return nil
	}
	one.kind, one.answer = kind, append(one.answer, payload...)
	delete(c.calls, id)
	c.closeIfLeft()
	return one
}

// end fails the calls that wait.
func (c *Conn) end(err error) {
	if err == io.EOF {
		err = io.ErrUnexpectedEOF
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.leaving.Store(true)
	c.line.fail(err)
	for _, one := range c.calls {
		one.err = err
		one.done <- struct{}{}
	}
	clear(c.calls)
}

// mostDirect is the size of a request that an empty socket takes without waiting.
const mostDirect = 2 << 10

// After longestSilence without an answer a connection may be dead, and gets no new requests. So it is after
// leastSilence if a caller has given up meanwhile, whose next requests would else fail too.
const (
	longestSilence = time.Second
	leastSilence   = 50 * time.Millisecond
)

// Do sends a request and waits for its answer, no longer than ctx lasts. sent reports, with an
// error, whether the request may have had an effect.
func (c *Conn) Do(ctx context.Context, r *Request) (a Answer, sent bool, err error) {
	if ctx.Err() != nil {
		return Answer{}, false, context.Cause(ctx)
	}
	head := r.headSize()
	c.mu.Lock()
	id, answered, idle := c.asked+1, c.answered, c.asked == c.answered
	if idle {
		c.heard = time.Now()
	} else if time.Since(c.heard) > longestSilence {
		c.leaving.Store(true)
		c.closeIfLeft()
	}
	var taken, first bool
	if c.Usable() && len(c.long) == 0 && head <= maxHead && len(r.Body) <= MaxBody {
		taken, first = c.line.offer(id, kindRequest, r.append)
	}
	if !taken {
		c.mu.Unlock()
		return Answer{}, false, ErrElsewhere
	}
	one := c.newCall()
	one.answer = r.Room[:0]
	c.asked, c.calls[id] = id, one
	c.mu.Unlock()
	// The caller writes by itself only where that cannot block.
	if first && (!idle || !r.alone || head+len(r.Body) > mostDirect || c.line.write()) {
		go c.line.flush()
	}
	select {
	case <-one.done:
	case <-ctx.Done():
		if c.giveUp(id, answered) {
			return Answer{}, true, context.Cause(ctx)
		}
		<-one.done // the answer is being handed over
	}
	a, err = one.decode()
	*one = call{done: one.done}
	c.mu.Lock()
	c.free = append(c.free, one)
	c.mu.Unlock()
	return a, err != ErrElsewhere, err
}

// newCall is called with mu held.
func (c *Conn) newCall() (one *call) {
	if n := len(c.free); n > 0 {
		one, c.free = c.free[n-1], c.free[:n-1]
		return one
	}
	return &call{done: make(chan struct{}, 1)}
}

// giveUp cancels a call that began when so many were answered, and reports false if its outcome is
// there. A connection that was silent all that time may be dead, and gets no new requests; the
// other calls keep their own deadlines.
func (c *Conn) giveUp(id, answered uint32) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.calls[id] == nil {
		return false
	}
	delete(c.calls, id)
	if c.answered == answered && time.Since(c.heard) >= leastSilence {
		c.leaving.Store(true)
	}
	c.closeIfLeft()
	if _, first := c.line.offer(id, kindCancel, nil); first {
		go c.line.flush()
	}
	return true
}

// headSize is about what the request takes without its body.
func (r *Request) headSize() int { return len(r.Method) + len(r.Target) + len(r.Fields) }

func (r *Request) append(b []byte) []byte {
	b = appendText(appendText(appendText(b, r.Method), r.Target), string(r.Fields))
	return append(b, r.Body...)
}

// decode is the outcome of a call that is done.
func (c *call) decode() (a Answer, err error) {
	switch {
	case c.err != nil:
		return a, c.err
	case c.kind == kindElsewhere:
		return a, ErrElsewhere
	case c.kind != kindAnswer:
		return a, io.ErrUnexpectedEOF
	}
	f := bytesutil.Fields{Left: c.answer}
	a.Status, a.Fields = int(f.Uvarint()), Fields(f.Bytes())
	if err := f.Err(); err != nil {
		return Answer{}, fmt.Errorf("the answer is %w", err)
	}
	if a.Body = f.Left; c.pieces != nil {
		a.Body = append(c.pieces, f.Left...)
	}
	return a, nil
}
