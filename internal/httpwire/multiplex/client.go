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

	"github.com/holdfast-db/holdfast/internal/httpwire/heartbeat"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
)

var (
	// ErrNotGranted means that the server did not accept the upgrade. The connection has been
	// closed.
	ErrNotGranted = errors.New("the server did not upgrade the connection")
	// ErrElsewhere means that the request had no effect, and that the caller should send it by
	// plain HTTP.
	ErrElsewhere = errors.New("the request needs a connection of its own")
)

// Request is a request to send over a shared connection.
type Request struct {
	Method string
	Target string // path and query, escaped
	Fields Fields // in addition to the header of the connection
	Body   []byte // at most MaxBody
	// Room is an optional buffer that receives the response if it fits, so that callers can reuse
	// it.
	Room []byte

	alone bool // the pool has no other request in flight
}

// Answer is the response to a Request.
type Answer struct {
	Status int
	Fields Fields
	Body   []byte
}

// Response converts a to a net/http response.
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

// ReadAnswer reads a whole net/http response, and closes its body. The body goes into room if it
// fits.
func ReadAnswer(res *http.Response, room []byte) (Answer, error) {
	defer func() { _ = res.Body.Close() }()
	body := bytes.NewBuffer(room[:0])
	if _, err := body.ReadFrom(res.Body); err != nil {
		return Answer{}, fmt.Errorf("read the response: %w", err)
	}
	return Answer{Status: res.StatusCode, Fields: FieldsOf(res.Header), Body: body.Bytes()}, nil
}

// Conn is the client side of a shared connection. It is safe for concurrent use.
type Conn struct {
	out     *sender
	pulse   *heartbeat.Pulse
	leaving atomic.Bool // no new requests are accepted; set with mu held

	mu       sync.Mutex
	sent     uint32           // guarded by mu; the number of requests sent, which is also the last ID
	answered uint32           // guarded by mu; the number of responses received
	calls    map[uint32]*call // guarded by mu
	long     map[uint32]bool  // guarded by mu; IDs of the responses that are arriving in chunks
	// heard is when the last frame arrived or, if later, when a request was sent on the idle
	// connection. It is guarded by mu.
	heard time.Time
	free  []*call // guarded by mu; calls for reuse
}

// call is a request that waits for its response.
type call struct {
	done   chan struct{} // receives one value when the call is complete
	slow   *time.Timer   // runs while Do waits
	kind   byte
	chunks []byte
	answer []byte
	err    error
}

// Open upgrades a new connection to host. header is sent once and applies to all requests. limit is
// the timeout of each write.
func Open(ctx context.Context, conn net.Conn, host string, header http.Header, limit time.Duration) (*Conn, error) {
	stop := context.AfterFunc(ctx, func() { _ = conn.SetDeadline(time.Unix(1, 0)) })
	r, err := http.NewRequest(http.MethodGet, "http://"+host+Path, nil)
	if err == nil {
		r.Header = header.Clone()
		r.Header.Set("Connection", "Upgrade")
		r.Header.Set("Upgrade", Protocol)
		err = r.Write(conn)
	}
	pulse := heartbeat.NewPulse()
	in := bufio.NewReaderSize(pulse.Reader(conn), readBuffer)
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
	c := &Conn{out: newSender(conn, limit), calls: map[uint32]*call{}, long: map[uint32]bool{}}
	c.pulse, c.out.announces = pulse, true
	pulse.Attach(conn)
	pulse.SetNode(res.Header.Get(heartbeat.HeaderNode))
	go c.read(in)
	return c, nil
}

// Usable reports whether the connection accepts new requests.
func (c *Conn) Usable() bool { return !c.leaving.Load() }

// Close closes the connection. Requests in flight fail.
func (c *Conn) Close() { c.end(net.ErrClosed) }

// Leave stops accepting new requests, and closes the connection once all responses have arrived.
func (c *Conn) Leave() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.leaving.Store(true)
	c.closeIfLeft()
}

// closeIfLeft closes the connection if it accepts no new requests and has no pending calls. mu must
// be held.
func (c *Conn) closeIfLeft() {
	if c.leaving.Load() && len(c.calls) == 0 {
		c.out.fail(net.ErrClosed)
	}
}

// read delivers responses to their calls until the connection is closed.
func (c *Conn) read(in *bufio.Reader) {
	for room := make([]byte, maxFrame); ; {
		switch id, kind, payload, err := readFrame(in, room); {
		case err != nil:
			c.end(err)
			return
		case kind == kindLeave:
			c.Leave()
		case kind == kindHeartbeat:
			c.pulse.Stranded.Store(string(payload) == "true")
		default:
			if one := c.receive(id, kind, payload); one != nil {
				one.done <- struct{}{}
			}
		}
	}
}

// receive passes a frame to its call, and returns the call if it is now complete.
func (c *Conn) receive(id uint32, kind byte, payload []byte) *call {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.heard = time.Now()
	if kind == kindChunk {
		c.long[id] = true
	} else {
		delete(c.long, id)
		c.answered++
	}
	one := c.calls[id]
	if one == nil { // the caller gave up
		return nil
	}
	if kind == kindChunk {
		one.chunks = append(one.chunks, payload...)
		return nil
	}
	one.kind, one.answer = kind, append(one.answer, payload...)
	delete(c.calls, id)
	c.closeIfLeft()
	return one
}

// end closes the connection and fails all pending calls with err.
func (c *Conn) end(err error) {
	if err == io.EOF {
		err = io.ErrUnexpectedEOF
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.leaving.Store(true)
	c.out.fail(err)
	for _, one := range c.calls {
		one.err = err
		one.done <- struct{}{}
	}
	clear(c.calls)
}

// maxDirect is the size of the largest request that is assumed to fit into an idle socket without
// blocking. Do may write such a request on the caller's goroutine.
const maxDirect = 2 << 10

// If requests are pending and no frame has arrived for maxSilence, the connection may be dead, and
// it accepts no new requests until a frame arrives. When a caller gives up on a request, the shorter minSilence
// ends the connection, because the caller's next requests would probably time out too.
const (
	maxSilence = time.Second
	minSilence = 50 * time.Millisecond
)

// slowAfter is the time without a response after which a request gets a Monitor.
const slowAfter = 100 * time.Millisecond

// A Monitor watches the connection of a slow request, and cancels the returned context to give the request up.
type Monitor func(*heartbeat.Pulse) (_ context.Context, stop func())

// Do sends a request and waits for its response until ctx is done. If it returns an error, sent
// reports whether the request may have had an effect.
func (c *Conn) Do(ctx context.Context, r *Request) (a Answer, sent bool, err error) {
	return c.do(ctx, r, nil)
}

func (c *Conn) do(ctx context.Context, r *Request, monitor Monitor) (a Answer, sent bool, err error) {
	if ctx.Err() != nil {
		return Answer{}, false, context.Cause(ctx)
	}

	head := r.headSize()
	c.mu.Lock()
	id, answered, idle := c.sent+1, c.answered, c.sent == c.answered
	if idle {
		c.pulse.Restart()
		c.pulse.Stranded.Store(false)
		c.heard = time.Now()
	}
	silent := !idle && time.Since(c.heard) > maxSilence
	if silent && len(c.calls) == 0 { // no monitor is left to decide
		c.leaving.Store(true)
		c.closeIfLeft()
	}

	var taken, first bool
	fits := head <= maxHead && len(r.Body) <= MaxBody
	if c.Usable() && !silent && len(c.long) == 0 && fits {
		taken, first = c.out.offer(id, kindRequest, r.append)
	}
	if !taken {
		c.mu.Unlock()
		return Answer{}, false, ErrElsewhere
	}

	one := c.newCall()
	one.answer = r.Room[:0]
	c.sent, c.calls[id] = id, one
	c.mu.Unlock()

	// The caller writes on its own goroutine only if the write cannot block.
	mayBlock := !idle || !r.alone || head+len(r.Body) > maxDirect
	if first && (mayBlock || c.out.write()) {
		go c.out.flush()
	}

	if cause := c.await(ctx, one, monitor); cause != nil {
		if c.abandon(id, answered) {
			return Answer{}, true, cause
		}
		<-one.done // the response is just being delivered
	}

	a, err = one.decode()
	*one = call{done: one.done, slow: one.slow}
	c.mu.Lock()
	c.free = append(c.free, one)
	c.mu.Unlock()
	return a, err != ErrElsewhere, err
}

// await waits until a call is complete, or returns the reason to give it up.
func (c *Conn) await(ctx context.Context, one *call, monitor Monitor) error {
	one.slow.Reset(slowAfter)
	defer one.slow.Stop()
	select {
	case <-one.done:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	case <-one.slow.C:
	}
	if monitor != nil {
		var stop func()
		ctx, stop = monitor(c.pulse)
		defer stop()
	}
	select {
	case <-one.done:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// newCall returns an unused call. mu must be held.
func (c *Conn) newCall() (one *call) {
	if n := len(c.free); n > 0 {
		one, c.free = c.free[n-1], c.free[:n-1]
		return one
	}
	return &call{done: make(chan struct{}, 1), slow: time.NewTimer(slowAfter)}
}

// abandon cancels the call with the given ID, and returns false if the call is already complete.
// The second argument is the count of responses, c.answered, at the time when the call began. If no
// response has arrived since then and the connection has been silent for minSilence, it may be
// dead, and it accepts no new requests. Other pending calls continue to wait until their own
// deadlines.
func (c *Conn) abandon(id, answered uint32) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.calls[id] == nil {
		return false
	}
	delete(c.calls, id)
	if c.answered == answered && time.Since(c.heard) >= minSilence {
		c.leaving.Store(true)
	}
	c.closeIfLeft()
	if _, first := c.out.offer(id, kindCancel, nil); first {
		go c.out.flush()
	}
	return true
}

// headSize returns the approximate size of the request without its body.
func (r *Request) headSize() int { return len(r.Method) + len(r.Target) + len(r.Fields) }

func (r *Request) append(b []byte) []byte {
	b = appendText(appendText(appendText(b, r.Method), r.Target), string(r.Fields))
	return append(b, r.Body...)
}

// decode returns the outcome of a completed call.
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
		return Answer{}, fmt.Errorf("malformed response: %w", err)
	}
	a.Body = f.Left
	if c.chunks != nil {
		a.Body = append(c.chunks, f.Left...)
	}
	return a, nil
}
