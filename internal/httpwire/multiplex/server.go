package multiplex

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"os"
	"strconv"
	"sync"
	"sync/atomic"
	"time"
)

// Server serves the requests of one shared connection.
type Server struct {
	// Base is the HTTP request that upgraded the connection. Every request on the connection
	// inherits the header, host and remote address of Base, and its context is derived from the
	// context of Base.
	Base *http.Request
	// Answer handles a request, and reports whether the response is complete.
	Answer func(w *Response, r *http.Request) (whole bool)
	// Batcher may be nil.
	Batcher Batcher
	// WriteTimeout is the timeout of each write to the client. IdleTimeout is how long the client
	// may go without sending a request.
	WriteTimeout, IdleTimeout time.Duration
	// Stopping is closed when the client should move to another connection. Requests in flight are
	// still served.
	Stopping <-chan struct{}
	// Beat calls send for each heartbeat until ctx is done. It is nil if the client wants none.
	Beat func(ctx context.Context, send func(stranded bool))

	out       *sender
	dismissed atomic.Bool // the client was told to leave
	receiving atomic.Bool // a frame has begun to arrive
	running   sync.WaitGroup
	batch     []task // the batch that is being collected; used only by read

	mu       sync.Mutex
	queue    []task    // guarded by mu; queue[taken:] holds the requests that no worker has started
	taken    int       // guarded by mu
	workers  []*worker // guarded by mu; both busy and idle workers
	idle     []*worker // guarded by mu
	inFlight int       // guarded by mu; requests that were accepted and have no response yet
	bytes    int       // guarded by mu; total size of their payloads
	waking   bool      // guarded by mu; a worker has been woken and has not reached the queue yet
	ended    bool      // guarded by mu; no more requests will arrive
}

// maxInFlight and maxBytesInFlight limit the requests in flight on one connection. Further requests
// are declined, and the client sends them by plain HTTP.
const (
	maxInFlight      = 1024
	maxBytesInFlight = 8 << 20
)

// leaveTimeout is how long a client may take to disconnect after it was told to leave. Over a slow
// link its last requests can take seconds. A frozen client delays the shutdown of the server by
// this long.
const leaveTimeout = 5 * time.Second

// Serve serves requests until the client leaves or the connection is closed. It returns when all
// handlers have finished.
func (s *Server) Serve(conn net.Conn, in *bufio.Reader) {
	s.out = newSender(conn, s.WriteTimeout)
	ctx, cancel := context.WithCancel(s.Base.Context())
	defer cancel()
	defer s.out.fail(net.ErrClosed)
	left := make(chan struct{})
	s.running.Go(func() {
		select {
		case <-s.Stopping:
			s.dismiss()
		case <-left:
		}
	})
	var beating sync.WaitGroup
	if s.Beat != nil {
		beating.Go(func() { s.Beat(ctx, s.sendHeartbeat) })
	}
	early, _ := in.Peek(in.Buffered())
	if err := s.read(ctx, bufio.NewReaderSize(io.MultiReader(bytes.NewReader(early), conn), readBuffer)); err != nil {
		s.out.fail(net.ErrClosed)
		cancel() // the responses can no longer be delivered
	}
	close(left)
	s.stopWorkers()
	s.running.Wait()
	cancel()
	beating.Wait()
	s.out.flushers.Wait()
}

// sendHeartbeat sends a heartbeat if the client is waiting for anything.
func (s *Server) sendHeartbeat(stranded bool) {
	s.mu.Lock()
	busy := s.inFlight > 0
	s.mu.Unlock()
	if busy || s.receiving.Load() {
		_ = s.out.send(0, kindHeartbeat, func(b []byte) []byte { return strconv.AppendBool(b, stranded) }, true)
	}
}

// dismiss tells the client to send no new requests, and to disconnect once it has all responses.
func (s *Server) dismiss() {
	s.mu.Lock()
	s.dismissed.Store(true)
	_ = s.out.conn.SetReadDeadline(time.Now().Add(leaveTimeout))
	s.mu.Unlock()
	_ = s.out.send(0, kindLeave, nil, true)
}

// extendDeadline restarts the idle timeout, unless the client was dismissed.
func (s *Server) extendDeadline() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.dismissed.Load() {
		_ = s.out.conn.SetReadDeadline(time.Now().Add(s.IdleTimeout))
	}
}

// read dispatches requests until the client has left. An error means that responses can no longer
// be delivered.
func (s *Server) read(ctx context.Context, in *bufio.Reader) error {
	s.extendDeadline()
	for extended := time.Now(); ; {
		if !frameBuffered(in) {
			s.closeBatch(ctx)
		}
		if _, err := in.Peek(1); errors.Is(err, os.ErrDeadlineExceeded) {
			if s.dismissed.Load() {
				return nil
			}
			s.dismiss()
			continue
		}
		if time.Since(extended) > s.IdleTimeout/8 {
			s.extendDeadline()
			extended = time.Now()
		}
		s.receiving.Store(true)
		id, kind, payload, err := readFrame(in, nil)
		s.receiving.Store(false)
		switch {
		case err != nil:
			return err
		case kind == kindCancel:
			s.cancel(id)
		case kind == kindRequest && !s.dispatch(ctx, task{id: id, payload: payload, alone: in.Buffered() == 0}):
			_ = s.out.send(id, kindElsewhere, nil, false) // if this fails, so does the next read
		}
	}
}
