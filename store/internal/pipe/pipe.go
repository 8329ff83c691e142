// Package pipe connects the steps that process a stream of bytes.
package pipe

import (
	"context"
	"fmt"
	"io"
	"runtime/debug"
)

// A snapshot file is compressed, hashed and parsed, and each of these steps can use a whole CPU.
// Run runs two steps concurrently, connected by streamChunks buffers of streamChunk
// bytes.
const (
	streamChunk  = 128 << 10
	streamChunks = 8
)

// Run runs produce in a new goroutine and consume in the caller's. consume reads the data that
// produce writes, followed by produce's error or io.EOF. Writes fail once consume has returned.
// Run waits for both functions and returns the error of consume. A panic in produce is raised
// again in the caller.
func Run(produce func(io.Writer) error, consume func(io.Reader) error) error {
	p := &pipe{full: make(chan []byte, streamChunks), spare: make(chan []byte, streamChunks), closed: make(chan struct{})}
	for range streamChunks {
		p.spare <- nil
	}
	var panicked error
	go func() {
		defer close(p.full)
		defer func() {
			if cause := recover(); cause != nil {
				panicked = fmt.Errorf("%v\n%s", cause, debug.Stack())
				p.err = panicked
			}
		}()
		switch p.err = produce(p); p.err {
		case nil:
			p.err = io.EOF
		case io.EOF:
			p.err = io.ErrUnexpectedEOF
		}
		p.flush()
	}()
	defer func() {
		close(p.closed)
		for range p.full {
		}
		if panicked != nil {
			panic(panicked)
		}
	}()
	return consume(p)
}

// From returns a producer for Run that copies the contents of r.
func From(r io.Reader) func(io.Writer) error {
	return func(w io.Writer) error { _, err := io.Copy(w, r); return err }
}

// pipe carries chunks from one goroutine to another, and returns them for reuse.
type pipe struct {
	full, spare chan []byte // each has room for all chunks
	closed      chan struct{}
	err         error // set before full is closed

	filling       []byte // belongs to the writer
	chunk, unread []byte // belong to the reader
}

func (p *pipe) Write(b []byte) (done int, err error) {
	for done < len(b) {
		if p.filling == nil {
			select {
			case p.filling = <-p.spare:
			case <-p.closed:
				return done, io.ErrClosedPipe
			}
		}
		n := min(len(b)-done, streamChunk-len(p.filling))
		p.filling = append(p.filling, b[done:done+n]...)
		done += n
		if len(p.filling) == streamChunk {
			p.flush()
		}
	}
	return done, nil
}

func (p *pipe) flush() {
	if p.filling != nil {
		p.full <- p.filling
		p.filling = nil
	}
}

func (p *pipe) Read(b []byte) (int, error) {
	if len(p.unread) == 0 {
		if p.chunk != nil {
			p.spare <- p.chunk[:0]
		}
		p.chunk = <-p.full
		if p.chunk == nil {
			return 0, p.err
		}
		p.unread = p.chunk
	}
	n := copy(b, p.unread)
	p.unread = p.unread[n:]
	return n, nil
}

// WithContext returns a reader of r that fails once ctx is done.
func WithContext(ctx context.Context, r io.Reader) io.Reader { return contextReader{ctx, r} }

type contextReader struct {
	ctx context.Context
	io.Reader
}

func (r contextReader) Read(b []byte) (int, error) {
	if err := r.ctx.Err(); err != nil {
		return 0, err
	}
	return r.Reader.Read(b)
}
