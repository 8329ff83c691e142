package transport

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/wake"
)

// maxServed is the maximum number of calls that are handled concurrently for one connection.
const maxServed = 1 << 14

// servedLink is the server side of a call connection.
type servedLink struct {
	*link
	// sameCluster is set once both nodes are known to be in one cluster. Only handleFrame uses it.
	sameCluster bool
	ctx         context.Context // canceled when the connection closes

	calls map[uint64]context.CancelFunc // calls in progress; guarded by link.mu
}

// job is an incoming request that a worker will handle.
type job struct {
	l      *servedLink
	ctx    context.Context
	cancel context.CancelFunc
	id     uint64
	method uint8
	req    []byte
}

// serveCalls reads and dispatches requests until the connection closes.
func (t *Transport) serveCalls(c *conn) error {
	ctx, cancel := context.WithCancel(t.ctx)
	defer cancel()
	l := &servedLink{link: newLink(c), ctx: ctx, calls: make(map[uint64]context.CancelFunc)}
	if !t.spawn(func() { l.fail(l.writeLoop(l.isUnused)) }) {
		return nil
	}
	err := l.readFrames(l.handleFrame)
	l.fail(err)
	return err
}

// isUnused reports whether no call is in progress. It never fails.
func (l *servedLink) isUnused() (bool, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.calls) == 0, nil
}

// handleFrame passes a request frame to a worker, or cancels the call that a cancel frame names.
func (l *servedLink) handleFrame(f frame) error {
	switch f.kind {
	case frameCancel:
		l.mu.Lock()
		cancel := l.calls[f.id]
		l.mu.Unlock()
		if cancel != nil {
			cancel()
		}
		return nil
	case frameRequest:
	default:
		return fmt.Errorf("frame of unknown kind %d", f.kind)
	}

	if len(f.body) < requestHeader-frameHeader {
		return errors.New("request is truncated")
	}
	if err := l.checkCluster(); err != nil {
		return err
	}

	j := job{l: l, id: f.id, method: f.method, req: f.body[4:]}
	if ms := binary.BigEndian.Uint32(f.body); ms > 0 {
		j.ctx, j.cancel = context.WithTimeout(l.ctx, time.Duration(ms)*time.Millisecond)
	} else {
		j.ctx, j.cancel = context.WithCancel(l.ctx)
	}

	l.mu.Lock()
	busy := len(l.calls) >= maxServed
	if !busy {
		l.calls[f.id] = j.cancel
	}
	l.mu.Unlock()
	if busy {
		j.cancel()
		l.respond(f.id, frameError, command.EncodeError(fmt.Errorf("more than %d concurrent calls", maxServed)))
		return nil
	}

	// Prefer an idle worker, whose stack has already grown.
	if wake.TrySend(l.t.work, j) {
		return nil
	}
	if !l.t.spawn(func() { l.t.worker(j) }) {
		j.cancel()
	}
	return nil
}

// checkCluster returns an error if this node has joined another cluster than the caller's since the handshake,
// which admits any caller to a node without a cluster. The caller's next handshake reports the reason.
func (l *servedLink) checkCluster() error {
	if l.sameCluster || l.remote.ClusterID == "" {
		return nil
	}
	own := l.t.hello().ClusterID
	l.sameCluster = own == l.remote.ClusterID
	if !l.sameCluster && own != "" {
		return command.ErrWrongCluster.With("%s is in cluster %s, and this node has joined cluster %s", l.remote.Name, l.remote.ClusterID, own)
	}
	return nil
}

// maxIdleWorkers is the number of workers that stay alive to wait for another job.
const maxIdleWorkers = 64

// worker handles j, and then further jobs from any connection.
func (t *Transport) worker(j job) {
	for {
		j.serve(t.handler)
		j = job{}
		if t.idle.Add(1) > maxIdleWorkers {
			t.idle.Add(-1)
			return
		}
		select {
		case j = <-t.work:
			t.idle.Add(-1)
		case <-t.ctx.Done():
			return
		}
	}
}

func (j *job) serve(h Handler) {
	response, err := h.Call(j.ctx, j.l.remote, j.method, j.req)
	// If the handler was interrupted by its context, its error says nothing about the outcome, so
	// no response is sent. Either the caller has given up, or it will see the connection close and
	// report an unknown outcome.
	interrupted := j.ctx.Err() != nil && errors.Is(err, j.ctx.Err())
	kind := frameResponse
	if err == nil && len(response) > maxCall {
		err = errTooLarge
	}
	if err != nil {
		kind, response = frameError, command.EncodeError(err)
	}
	j.l.mu.Lock()
	delete(j.l.calls, j.id)
	j.l.mu.Unlock()
	j.cancel()
	if !interrupted {
		j.l.respond(j.id, kind, response)
	}
}

func (l *servedLink) respond(id uint64, kind frameKind, body []byte) {
	l.mu.Lock()
	defer l.mu.Unlock()
	// If the link has failed, the response is dropped.
	_, _, _ = l.put(l.ctx, kind, 0, id, 0, body)
}
