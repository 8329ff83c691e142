package transport

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/hashicorp/raft"
	"github.com/klauspost/compress/zstd"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

const (
	// maxIdleRaft is how many Raft connections to a peer are kept for reuse.
	maxIdleRaft = 3
	// maxAppendBytes is the approximate limit on the size of the entries in one request.
	// hashicorp/raft limits only their number, so large values could otherwise produce a request
	// that exceeds any timeout.
	maxAppendBytes = 4 << 20
	// timeoutScale gives large requests more time: the response timeout grows by one Config.Timeout
	// for every timeoutScale bytes of the request.
	timeoutScale = 256 << 10
	// keepScratch is the size of the largest buffer that a Raft connection keeps for reuse.
	keepScratch = 256 << 10
)

// remoteError is an error that the peer sent in response to a Raft request. It shows that the peer
// is reachable.
type remoteError string

func (e remoteError) Error() string { return string(e) }

func isRemote(err error) bool {
	_, ok := errors.AsType[remoteError](err)
	return ok
}

// raftConn is the client side of a Raft connection. It carries either one request at a time or a
// pipeline.
type raftConn struct {
	*conn
	responses  responseReader
	r          *bufio.Reader // buffers the responseReader
	out        []byte        // reusable buffer for encoded requests
	compressed []byte        // reusable buffer for compressed requests
	inserts    []insert      // large entries of the most recently encoded request
	zstd       *zstd.Encoder
}

// Consumer implements raft.Transport. The channel delivers requests from other nodes and requests
// that this node injects. Heartbeats bypass it while a heartbeat handler is set.
func (t *Transport) Consumer() <-chan raft.RPC { return t.consume }

// LocalAddr implements raft.Transport. A server's Raft address is its ID.
func (t *Transport) LocalAddr() raft.ServerAddress { return raft.ServerAddress(t.self) }

// EncodePeer implements raft.Transport.
func (t *Transport) EncodePeer(_ raft.ServerID, addr raft.ServerAddress) []byte { return []byte(addr) }

// DecodePeer implements raft.Transport.
func (t *Transport) DecodePeer(b []byte) raft.ServerAddress { return raft.ServerAddress(b) }

// SetHeartbeatHandler implements raft.Transport. cb receives only heartbeats for the current term
// (see Node.InTerm). It runs on the connection's goroutine, concurrently with Raft's main loop.
func (t *Transport) SetHeartbeatHandler(cb func(raft.RPC)) {
	if cb == nil {
		t.heartbeat.Store(nil)
		return
	}
	t.heartbeat.Store(&cb)
}

// HoldResponses delays successful AppendEntries responses until this node's log is durable. This
// applies both to responses that the local Raft receives as leader and to those that it sends as
// follower.
//
// The callback must block until the log is on disk up to index, and then return true. It returns
// false if that will never happen or the channel passed as gone is closed, and the response is then
// dropped. If HoldResponses is not called, entries count as durable as soon as Raft's log store has
// returned.
func (t *Transport) HoldResponses(until func(index uint64, gone <-chan struct{}) bool) {
	t.untilDurable.Store(&until)
}

// errLogEnded is the error for an AppendEntries response that is dropped because the local log did
// not become durable.
var errLogEnded = errors.New("this node could not write the log entries to disk")

// awaitDurable blocks until a response to AppendEntries may be passed on. See HoldResponses.
func (t *Transport) awaitDurable(args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse, gone <-chan struct{}) error {
	until := t.untilDurable.Load()
	if until != nil && resp.Success && !(*until)(lastIndex(args), gone) {
		return errLogEnded
	}
	return nil
}

// RequestVote implements raft.Transport.
func (t *Transport) RequestVote(id raft.ServerID, _ raft.ServerAddress, args *raft.RequestVoteRequest, resp *raft.RequestVoteResponse) error {
	return t.request(t.ctx, string(id), raftVote, args, resp)
}

// RequestPreVote implements raft.WithPreVote.
func (t *Transport) RequestPreVote(id raft.ServerID, _ raft.ServerAddress, args *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse) error {
	return t.request(t.ctx, string(id), raftPreVote, args, resp)
}

// TimeoutNow implements raft.Transport. It returns an error if the target is not allowed to lead.
func (t *Transport) TimeoutNow(id raft.ServerID, _ raft.ServerAddress, args *raft.TimeoutNowRequest, resp *raft.TimeoutNowResponse) error {
	return t.request(t.ctx, string(id), raftTimeoutNow, args, resp)
}

// AppendEntries implements raft.Transport. It may send fewer or more entries than it was given, and
// updates args.Entries to match (see prepareAppend). If the peer rejects the request because a
// state transfer has moved it further ahead, args is rewritten to end at the peer's last entry (see
// skipAhead).
//
// All requests, including heartbeats, block while the peer is paused. SetLeading describes when
// else a request blocks. A heartbeat also waits while the link is quiet (see KeepQuiet).
func (t *Transport) AppendEntries(id raft.ServerID, _ raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	p := t.peer(string(id))
	kind := t.prepareAppend(p, args)
	beat := isHeartbeat(args)
	if beat {
		t.delayHeartbeat(p)
	}

	send := func(ctx context.Context) error {
		if t.cfg.Node.Muted() {
			return errMuted
		}
		if !beat {
			p.progress.busy.Add(1)
			defer p.progress.busy.Add(-1)
		}
		err := t.request(ctx, string(id), kind, args, resp)
		if beat {
			p.quiet.recordHeartbeat(err == nil && resp.Success)
		}
		if err != nil && !beat {
			p.progress.failed(err)
		}
		return err
	}

	for {
		err := send(t.ctx)
		if err != nil && !beat {
			err = t.hold(string(id), err, send)
		}
		if !errors.Is(err, errPaused) {
			if err == nil && !beat && !resp.Success {
				t.skipAhead(string(id), args, resp)
			}
			if err == nil && !beat && resp.Success {
				p.accepted.Store(new(emptyAfter(args)))
			}
			if err == nil {
				p.progress.recordResponse(args, resp)
				err = t.awaitDurable(args, resp, t.ctx.Done())
			}
			return err
		}
		if err := t.waitUntilResumed(string(id), args.RPCHeader, args.Term); err != nil {
			return err
		}
	}
}

// recordAppend updates the peer's statistics after it has responded to a request.
func (p *peer) recordAppend(args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse, took time.Duration) {
	if p.paused.Load() {
		p.paused.Store(false)
	}
	if len(args.Entries) == 0 {
		return
	}
	bytes := 0
	for _, e := range args.Entries {
		bytes += entryBytes(e)
	}
	p.rate.record(bytes, took)
	p.bandwidth.record(time.Now(), bytes, took, p.measuredRoundTrip())
	if resp.Success {
		p.entries.Add(uint64(len(args.Entries)))
		p.rate.advance(lastIndex(args), time.Now(), took)
	}
}

// appendPause is the delay before the next request to a peer that failed to append, usually because
// its disk is full. Raft's own backoff would grow to ten seconds, and would delay recovery once
// space is available.
const appendPause = 250 * time.Millisecond

// skipAhead handles an AppendEntries request that was rejected by a peer whose last index is beyond
// args.PrevLogEntry. If the peer's last entry matches this node's log, skipAhead rewrites args and
// resp so that Raft continues after that entry. On its own, Raft would only try lower indexes,
// which a peer does not have after a state transfer. The match is tested with an ordinary empty
// AppendEntries request, so the peer's Raft makes the decision.
//
// A peer also rejects a request when it fails to append to its log, and it may then hold some of
// the new entries. In that case skipAhead waits for appendPause, and then tests the peer's last
// entry in the same way.
func (t *Transport) skipAhead(to string, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) {
	last := resp.LastLog
	if resp.Term > args.Term || last <= args.PrevLogEntry {
		return
	}
	term, ok := t.cfg.Node.EntryTerm(last)
	if !ok {
		return
	}
	lacked := resp.NoRetryBackoff // Raft sets this for a missing entry, but not for a failed append
	if !lacked && !retry.Sleep(t.ctx, appendPause) {
		return
	}
	ask := *args
	ask.PrevLogEntry, ask.PrevLogTerm, ask.Entries = last, term, nil // not a heartbeat, since last is not 0
	var response raft.AppendEntriesResponse
	if err := t.request(t.ctx, to, raftEmptyAppend, &ask, &response); err != nil || !response.Success {
		return // Raft handles the original response
	}
	if lacked {
		t.log.Debug("skipping log entries that a peer already has in its state", "peer", to, "from", args.PrevLogEntry+1, "to", last)
	}
	args.Entries = []*raft.Log{{Index: last, Term: term}}
	*resp = response
}

var errMuted = errors.New("this node may not act as the leader now")

// lastIndex returns the index up to which the peer's log matches the leader's once the peer has
// accepted the given request.
func lastIndex(a *raft.AppendEntriesRequest) uint64 {
	if n := len(a.Entries); n > 0 {
		return a.Entries[n-1].Index
	}
	return a.PrevLogEntry
}

// isHeartbeat reports whether a request is a heartbeat rather than replication, using the same test
// as hashicorp/raft.
func isHeartbeat(a *raft.AppendEntriesRequest) bool {
	return len(a.Entries) == 0 && a.PrevLogEntry == 0 && a.PrevLogTerm == 0 && a.LeaderCommitIndex == 0
}

// request sends one Raft request and reads the response. It has exclusive use of a connection until
// the response arrives. A request with entries that is interrupted is trimmed for the next attempt
// (see slowStart).
func (t *Transport) request(ctx context.Context, to string, kind raftKind, args, resp any) error {
	for {
		rc, reused, err := t.getConn(ctx, to)
		if err != nil {
			return err
		}
		interrupted := func() bool { return true }
		if ctx != t.ctx { // canceling t.ctx closes all connections anyway
			interrupted = context.AfterFunc(ctx, func() { rc.Close() })
		}
		began := time.Now() // the time to connect says nothing about the link's rate
		err = rc.exchange(kind, args, resp)
		interrupted()
		if req, ok := args.(*raft.AppendEntriesRequest); ok && err == nil {
			rc.peer.recordAppend(req, resp.(*raft.AppendEntriesResponse), time.Since(began))
		}
		if err == nil || isRemote(err) {
			t.putConn(rc)
			return err
		}
		rc.abort()
		if req, ok := args.(*raft.AppendEntriesRequest); ok && kind == raftAppend {
			rc.peer.slowStart()
			trimEntries(req, rc.peer.appendLimit())
		}
		if t.ctx.Err() != nil {
			return raft.ErrTransportShutdown
		}
		if timedOut(err) {
			rc.peer.closeIdle() // each pooled connection could cost another timeout
		}
		// A pooled connection may have died unnoticed when the peer restarted. All Raft requests
		// are safe to repeat.
		if reused && !timedOut(err) && ctx.Err() == nil {
			continue
		}
		return fmt.Errorf("raft request to %s: %w", to, err)
	}
}

func timedOut(err error) bool {
	var t interface{ Timeout() bool }
	return errors.As(err, &t) && t.Timeout()
}

// getConn takes a Raft connection from the peer's pool, or dials a new one.
func (t *Transport) getConn(ctx context.Context, to string) (rc *raftConn, reused bool, err error) {
	p := t.peer(to)
	for {
		p.mu.Lock()
		n := len(p.idle)
		if n == 0 {
			p.mu.Unlock()
			break
		}
		rc = p.idle[n-1]
		p.idle[n-1] = nil
		p.idle = p.idle[:n-1]
		p.mu.Unlock()
		select {
		case <-rc.done:
		default:
			return rc, true, nil
		}
	}
	rc, err = t.dialRaft(ctx, to)
	return rc, false, err
}

func (t *Transport) dialRaft(ctx context.Context, to string) (*raftConn, error) {
	c, err := t.dialPeer(ctx, purposeRaft, to)
	if err != nil {
		if t.ctx.Err() != nil {
			err = raft.ErrTransportShutdown
		}
		return nil, err
	}
	rc := &raftConn{conn: c, responses: responseReader{c: c}}
	rc.r = bufio.NewReader(&rc.responses)
	return rc, nil
}

// putConn returns a healthy connection to the pool, or closes it if the pool is full.
func (t *Transport) putConn(rc *raftConn) {
	p := rc.peer
	p.mu.Lock()
	_, open := p.conns[rc.conn]
	keep := open && len(p.idle) < maxIdleRaft
	if keep {
		p.idle = append(p.idle, rc)
	}
	p.mu.Unlock()
	if !keep {
		rc.Close()
	}
}

// closeIdle closes the pooled Raft connections.
func (p *peer) closeIdle() {
	p.mu.Lock()
	idle := p.idle
	p.idle = nil
	p.mu.Unlock()
	for _, rc := range idle {
		rc.Close()
	}
}

// responseTimeout returns how long the peer may take to respond to a message of n bytes.
func (c *conn) responseTimeout(n int64) time.Duration {
	return c.timeout() + c.t.cfg.Timeout*time.Duration(n/timeoutScale)
}

// stallLimit returns how long a message of n bytes may make no progress while it is sent. Between
// sites the limit grows with the size, because a proxy may accept bytes in bursts and forward them
// slowly.
func (c *conn) stallLimit(n int64) time.Duration {
	if c.shaper == nil {
		return c.timeout()
	}
	return c.responseTimeout(n)
}

// encode encodes a request and returns its frame, which is valid until the next call. Unless the
// request is to be compressed, the data of large entries is not copied into the frame but listed in
// rc.inserts. size includes that data.
func (rc *raftConn) encode(kind raftKind, args any) (b []byte, size int, err error) {
	b = append(rc.out[:0], make([]byte, raftHeader)...)
	rc.inserts = rc.inserts[:0]
	req, appends := args.(*raft.AppendEntriesRequest)
	packs := appends && rc.shouldCompress(req.Entries)
	if appends && !packs {
		b = appendEntries(b, req, &rc.inserts)
	} else {
		b = appendMessage(b, args)
	}
	if cap(b) <= keepScratch {
		rc.out = b
	}
	more := 0
	for _, in := range rc.inserts {
		more += len(in.data)
	}
	if err = finishFrame(b, kind, more); err == nil && packs {
		b = rc.compress(b)
	}
	return b, len(b) + more, err
}

// write sends an encoded request. Requests with entries are sent as bulk data, subject to WAN
// shaping. All other requests are sent without delay.
func (rc *raftConn) write(b []byte, kind raftKind, idle time.Duration) (err error) {
	if kind != raftAppend {
		_, err = writeWithProgress(rc.conn, b, idle)
		return err
	}
	done := 0
	for i, in := range rc.inserts {
		if _, err = rc.writeBulk(b[done:in.at], idle); err == nil {
			_, err = rc.writeBulk(in.data, idle)
		}
		if err != nil {
			return err
		}
		done, rc.inserts[i].data = in.at, nil // do not retain the data until the next request
	}
	_, err = rc.writeBulk(b[done:], idle)
	return err
}

// receive reads the response to a request of size bytes into resp.
func (rc *raftConn) receive(resp any, size int64) error {
	rc.responses.size = size
	var h [raftHeader]byte
	if _, err := io.ReadFull(rc.r, h[:]); err != nil {
		return err
	}
	n := binary.BigEndian.Uint32(h[:])
	if n > keepScratch {
		return fmt.Errorf("%w: response of %d bytes", errMessage, n)
	}
	body := make([]byte, n) // not reused, because resp refers to it
	if _, err := io.ReadFull(rc.r, body); err != nil {
		return err
	}
	switch raftKind(h[4]) {
	case raftResponse:
		return decodeMessage(body, resp)
	case raftError:
		return remoteError(body) // may equal errPaused
	}
	return fmt.Errorf("%w: response of kind %d", errMessage, h[4])
}

// exchange sends a request and waits for the response.
func (rc *raftConn) exchange(kind raftKind, args, resp any) error {
	b, size, err := rc.encode(kind, args)
	if err != nil {
		return err
	}
	resumable := rc.shaper != nil && kind == raftAppend && size-raftHeader >= minResumable
	if resumable && rc.peer.interrupted.Load() {
		err = rc.resume(b, size)
	} else {
		err = rc.write(b, kind, rc.stallLimit(int64(size)))
	}
	if err == nil {
		err = rc.receive(resp, int64(size))
	}
	if resumable {
		rc.peer.interrupted.Store(err != nil && !isRemote(err))
	}
	return err
}

// InstallSnapshot implements raft.Transport. It calls Node.BeforeInstall before it sends the
// request. Heartbeats to the peer continue in the meantime.
func (t *Transport) InstallSnapshot(
	id raft.ServerID, _ raft.ServerAddress, args *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader,
) error {
	to := string(id)
	p := t.peer(to)
	p.progress.startTransfer()
	p.bandwidth.reset() // only a new measurement may justify another transfer
	p.progress.busy.Add(1)
	defer p.progress.busy.Add(-1)
	ctx, cancel, _ := t.lead.contextFor(p)
	defer cancel()
	for {
		err := t.cfg.Node.BeforeInstall(ctx, to)
		if err == nil {
			break
		}
		if !errors.Is(err, command.ErrPaused) {
			return fmt.Errorf("prepare %s for a Raft snapshot: %w", to, err)
		}
		if err := t.waitUntilResumed(to, args.RPCHeader, args.Term); err != nil {
			return err
		}
	}
	rc, err := t.dialRaft(ctx, to)
	if err != nil {
		return err
	}
	stop := context.AfterFunc(ctx, func() { rc.Close() })
	err = rc.install(args, resp, data)
	stop()
	if err != nil {
		rc.Close()
		return fmt.Errorf("send a Raft snapshot to %s: %w", to, err)
	}
	t.putConn(rc) // replication resumes without another handshake
	return nil
}

func (rc *raftConn) install(args *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader) error {
	b, _, err := rc.encode(raftInstall, args)
	if err != nil {
		return err
	}
	idle := rc.responseTimeout(args.Size)
	if _, err := writeWithProgress(rc.conn, b, idle); err != nil {
		return err
	}
	if _, err := io.Copy(bulkWriter{rc.conn, idle}, data); err != nil {
		return err
	}
	return rc.receive(resp, args.Size)
}

// bulkWriter adapts conn.writeBulk to io.Writer.
type bulkWriter struct {
	c    *conn
	idle time.Duration
}

// Write implements io.Writer.
func (w bulkWriter) Write(b []byte) (int, error) { return w.c.writeBulk(b, w.idle) }

// CloseStreams closes all incoming and outgoing Raft connections, which fails the requests in
// flight on them. New connections are opened on demand. It lets a Raft instance finish its requests
// immediately when it shuts down or is about to be replaced on this transport. Calls and state
// transfers are not affected.
func (t *Transport) CloseStreams() {
	t.closeConns(func(c *conn) bool { return c.purpose == purposeRaft })
}

// CloseStreamsTo is like CloseStreams for a single peer. Raft then determines again which entries
// that peer holds.
func (t *Transport) CloseStreamsTo(id string) {
	t.closeConns(func(c *conn) bool { return c.purpose == purposeRaft && c.peer.id == id })
}

// closeConns closes the connections that have completed the handshake and for which match returns
// true.
func (t *Transport) closeConns(match func(*conn) bool) {
	t.mu.Lock()
	var conns []*conn
	for c := range t.conns {
		if c.peer != nil && match(c) {
			conns = append(conns, c)
		}
	}
	t.mu.Unlock()
	for _, c := range conns {
		c.Close()
	}
}
