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
	"sync"
	"sync/atomic"
	"time"
)

// Server answers the requests that come over one connection.
type Server struct {
	// Base is the request that asked for the upgrade. Its header, host and address are those of
	// each request, its context is the parent of theirs.
	Base *http.Request
	// Answer answers a request, and reports whether the answer is whole.
	Answer func(w *Response, r *http.Request) (whole bool)
	// Batcher may be nil.
	Batcher Batcher
	// WriteTimeout is how long the client may take none of an answer, IdleTimeout how long it may
	// ask for nothing.
	WriteTimeout, IdleTimeout time.Duration
	// Stopping is closed when the client is to go elsewhere. What it has asked is answered.
	Stopping <-chan struct{}

	line      *line
	dismissed atomic.Bool // the client was told to leave
	running   sync.WaitGroup
	batch     []task // that is gathering; it belongs to read

	mu       sync.Mutex
	queue    []task    // guarded by mu; from taken on, the requests that no worker has begun
	taken    int       // guarded by mu
	workers  []*worker // guarded by mu; all
	idle     []*worker // guarded by mu
	underWay int       // guarded by mu; how many requests were taken in and not answered
	bytes    int       // guarded by mu; the size of their payloads
	called   bool      // guarded by mu; a worker is on its way to the queue
	ended    bool      // guarded by mu; no more requests come
}

// mostUnderWay and maxBytesUnderWay limit the requests of a connection that are under way. Further
// ones are declined, and the client sends them by plain HTTP.
const (
	mostUnderWay     = 1024
	maxBytesUnderWay = 8 << 20
)

// leavePatience is how long a client that was told to leave may take to do so. Over a slow line its last
// requests take seconds; one that is frozen delays the end of the server by as much.
const leavePatience = 5 * time.Second

// Serve answers until the client leaves or the connection is closed, and returns when all is answered.
func (s *Server) Serve(conn net.Conn, in *bufio.Reader) {
	s.line = newLine(conn, s.WriteTimeout)
	ctx, cancel := context.WithCancel(s.Base.Context())
	defer cancel()
	defer s.line.fail(net.ErrClosed)
	left := make(chan struct{})
	s.running.Go(func() {
		select {
		case <-s.Stopping:
			s.dismiss()
		case <-left:
		}
	})
	early, _ := in.Peek(in.Buffered())
	if err := s.read(ctx, bufio.NewReaderSize(io.MultiReader(bytes.NewReader(early), conn), readBuffer)); err != nil {
		s.line.fail(net.ErrClosed)
		cancel() // nobody hears the answers
	}
	close(left)
	s.endWorkers()
	s.running.Wait()
	s.line.flushers.Wait()
}

// dismiss has the client open no new requests here, and go once it has its answers.
func (s *Server) dismiss() {
	s.mu.Lock()
	s.dismissed.Store(true)
	_ = s.line.conn.SetReadDeadline(time.Now().Add(leavePatience))
	s.mu.Unlock()
	_ = s.line.send(0, kindLeave, nil, true)
}

// extendDeadline gives the client the whole of IdleTimeout, unless it was dismissed.
func (s *Server) extendDeadline() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.dismissed.Load() {
		_ = s.line.conn.SetReadDeadline(time.Now().Add(s.IdleTimeout))
	}
}

// read takes requests in until the client has left. An error means that it hears no answers.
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
		switch id, kind, payload, err := readFrame(in, nil); {
		case err != nil:
			return err
		case kind == kindCancel:
			s.cancel(id)
		case kind == kindRequest && !s.dispatch(ctx, task{id: id, payload: payload, alone: in.Buffered() == 0}):
			_ = s.line.send(id, kindElsewhere, nil, false) // a broken line fails the next read
		}
	}
}
