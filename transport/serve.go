package transport

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/command"
)

// raftReadBuffer takes in a usual burst of replication with one read.
const raftReadBuffer = 64 << 10

var errMayNotLead = errors.New("this node may not lead: it is no voter, is leaving, or its disk or its copy is unfit")

// errPaused is the answer to a leader while Node.Paused.
const errPaused = remoteError("replication to this node is paused")

// serveRaft answers the Raft requests of one connection, one after the other,
// on the goroutine of the connection: requests go straight to Raft's channel,
// heartbeats straight to its handler.
func (t *Transport) serveRaft(c *conn) error {
	r := bufio.NewReaderSize(c, raftReadBuffer)
	answer := make(chan raft.RPCResponse, 1) // empty between two requests
	var in, out []byte
	var packed unpacker
	certified := isEncrypted(c.Conn)
	for {
		var h [raftHeader]byte
		if _, err := io.ReadFull(r, h[:]); err != nil {
			if err == io.EOF {
				err = nil
			}
			return err
		}
		n, kind := binary.BigEndian.Uint32(h[:]), raftKind(h[4])
		if n > maxRaftBody {
			return fmt.Errorf("%w: %d bytes", errMessage, n)
		}
		var body []byte
		if kind == raftBare && n <= keepScratch {
			// Raft keeps nothing of it once it has answered.
			if uint32(cap(in)) < n {
				in = make([]byte, max(n, 512))
			}
			body = in[:n]
		} else {
			body = make([]byte, n)
		}
		if _, err := io.ReadFull(r, body); err != nil {
			return err
		}
		if kind == raftPacked {
			var err error
			if body, err = packed.unpack(body); err != nil {
				return err
			}
			kind = raftAppend
		}
		rpc := raft.RPC{RespChan: answer}
		var data *io.LimitedReader
		switch kind {
		case raftAppend, raftBare:
			rpc.Command = new(raft.AppendEntriesRequest)
		case raftVote:
			rpc.Command = new(raft.RequestVoteRequest)
		case raftPreVote:
			rpc.Command = new(raft.RequestPreVoteRequest)
		case raftTimeoutNow:
			rpc.Command = new(raft.TimeoutNowRequest)
		case raftInstall:
			rpc.Command = new(raft.InstallSnapshotRequest)
		default:
			return fmt.Errorf("%w: kind %d", errMessage, kind)
		}
		if err := decodeMessage(body, rpc.Command); err != nil {
			return err
		}
		if id := rpc.Command.(raft.WithRPCHeader).GetRPCHeader().ID; certified && string(id) != c.remote.ID {
			return command.ErrWrongCertificate.With("%s sends a request of %s", c.remote.ID, id)
		}
		switch req := rpc.Command.(type) {
		case *raft.AppendEntriesRequest:
			for _, e := range req.Entries {
				if err := command.CheckSeal(e.Data, e.Extensions); err != nil {
					t.log.Warn("a changed log entry is not taken", "peer", c.remote.Name, "index", e.Index, "error", err)
					return err
				}
			}
		case *raft.InstallSnapshotRequest:
			// Raft's main loop reads it: it must not wait for a peer that is gone.
			if err := c.SetReadDeadline(time.Now().Add(c.allowance(req.Size))); err != nil {
				return err
			}
			data = &io.LimitedReader{R: r, N: req.Size}
			rpc.Reader = data
		}

		resp, err := t.ask(c, rpc, answer)
		if err != nil {
			return err
		}
		if said, ok := resp.Response.(*raft.AppendEntriesResponse); ok && resp.Error == nil {
			if err := t.holdAnswer(rpc.Command.(*raft.AppendEntriesRequest), said, c.done); err != nil {
				return err
			}
		}
		if data != nil {
			if _, err := io.Copy(io.Discard, data); err != nil {
				return err
			}
			if err := c.SetReadDeadline(time.Time{}); err != nil {
				return err
			}
		}
		b := append(out[:0], make([]byte, raftHeader)...)
		k := raftAnswer
		if resp.Error != nil {
			k = raftError
			b = append(b, resp.Error.Error()...)
		} else {
			b = appendMessage(b, resp.Response)
		}
		if err := finishFrame(b, k, 0); err != nil {
			return err
		}
		if cap(b) <= keepScratch {
			out = b
		}
		if err := c.SetWriteDeadline(time.Now().Add(c.timeout())); err != nil {
			return err
		}
		if _, err := c.Write(b); err != nil {
			return err
		}
	}
}

// ask gives a request to Raft and waits for its answer. An error means that the
// connection is over.
func (t *Transport) ask(c *conn, rpc raft.RPC, answer <-chan raft.RPCResponse) (raft.RPCResponse, error) {
	switch rpc.Command.(type) {
	case *raft.AppendEntriesRequest, *raft.InstallSnapshotRequest:
		if t.cfg.Node.Paused() {
			return raft.RPCResponse{Error: errPaused}, nil
		}
	}
	switch req := rpc.Command.(type) {
	case *raft.TimeoutNowRequest:
		if !t.cfg.Node.MayStand() {
			t.log.Warn("told to lead, which this node may not: refused", "peer", c.remote.Name)
			return raft.RPCResponse{Error: errMayNotLead}, nil
		}
	case *raft.AppendEntriesRequest:
		if fn := t.heartbeat.Load(); fn != nil && isHeartbeat(req) && req.Term != 0 && req.Addr != nil &&
			t.cfg.Node.InTerm(req.Term, func() { (*fn)(rpc) }) {
			return await(c, answer)
		}
	}
	resp, err := t.toRaft(c, rpc, answer)
	switch req := rpc.Command.(type) {
	case *raft.AppendEntriesRequest:
		if err == nil && t.heldByState(req, resp) {
			return t.toRaft(c, raft.RPC{Command: atTheBeginning(req), RespChan: rpc.RespChan}, answer)
		}
	case *raft.InstallSnapshotRequest:
		if errors.Is(resp.Error, raft.ErrNothingNewToSnapshot) {
			// A leader that has missed answers to its entries goes on from here. It would
			// send the same copy again and again.
			resp = raft.RPCResponse{Response: &raft.InstallSnapshotResponse{RPCHeader: headerOf(t.self), Term: req.Term, Success: true}}
		}
	}
	return resp, err
}

func (t *Transport) toRaft(c *conn, rpc raft.RPC, answer <-chan raft.RPCResponse) (raft.RPCResponse, error) {
	select {
	case t.consume <- rpc:
		return await(c, answer)
	case <-c.done:
		return raft.RPCResponse{}, raft.ErrTransportShutdown
	}
}

// heldByState reports whether Raft has refused a request for want of the entry before it,
// which this node's state holds. Raft looks for that entry in the log and at the very end of
// the snapshot only. After a copy it is in neither as soon as one more entry was
// appended; if that one was never committed, every later leader would be refused for good.
// What the state holds is committed, and so the same at each of them.
func (t *Transport) heldByState(req *raft.AppendEntriesRequest, resp raft.RPCResponse) bool {
	said, ok := resp.Response.(*raft.AppendEntriesResponse)
	return ok && resp.Error == nil && !said.Success && said.NoRetryBackoff && said.Term == req.Term &&
		t.cfg.Node.HoldsEntry(req.PrevLogEntry, req.PrevLogTerm)
}

// atTheBeginning is a request whose entries stand at the beginning of a log, with nothing
// before them to compare. Raft commits by it as far as its log goes, also entries behind
// those of the request, so the commit index ends with these.
func atTheBeginning(req *raft.AppendEntriesRequest) *raft.AppendEntriesRequest {
	r := *req
	last := r.PrevLogEntry
	if n := len(r.Entries); n > 0 {
		last = r.Entries[n-1].Index
	}
	r.PrevLogEntry, r.PrevLogTerm = 0, 0
	r.LeaderCommitIndex = min(r.LeaderCommitIndex, last)
	return &r
}

func await(c *conn, answer <-chan raft.RPCResponse) (raft.RPCResponse, error) {
	select {
	case resp := <-answer:
		return resp, nil
	case <-c.done:
		return raft.RPCResponse{}, raft.ErrTransportShutdown
	}
}

// injector delivers commit indexes this node learned to its own Raft.
type injector struct {
	mu      sync.Mutex
	pending *raft.AppendEntriesRequest // the furthest not yet delivered
	running bool
}

// InjectCommit tells the local Raft that the leader of term had committed index,
// an entry of indexTerm, as an AppendEntries without entries that this leader
// could have sent. Raft ignores it where it does not fit its log. It returns at
// once; while one delivery waits for Raft, only the furthest index of the newest
// term is kept.
func (t *Transport) InjectCommit(leaderID string, term, index, indexTerm uint64) {
	req := &raft.AppendEntriesRequest{
		RPCHeader:         headerOf(leaderID),
		Term:              term,
		PrevLogEntry:      index,
		PrevLogTerm:       indexTerm,
		LeaderCommitIndex: index,
	}
	in := &t.inject
	in.mu.Lock()
	defer in.mu.Unlock()
	if p := in.pending; p != nil && (p.Term > term || p.Term == term && p.LeaderCommitIndex >= index) {
		return
	}
	in.pending = req
	if !in.running {
		in.running = t.spawn(t.deliver)
	}
}

// deliver is the goroutine of the injector; it ends when nothing is pending.
func (t *Transport) deliver() {
	in := &t.inject
	for {
		in.mu.Lock()
		req := in.pending
		in.pending = nil
		in.running = req != nil
		in.mu.Unlock()
		if req == nil {
			return
		}
		answer := make(chan raft.RPCResponse, 1)
		select {
		case t.consume <- raft.RPC{Command: req, RespChan: answer}:
		case <-t.ctx.Done():
			return
		}
		// A Raft instance that stops does not answer; another may follow it.
		timeout := time.NewTimer(t.cfg.Timeout)
		select {
		case <-answer:
		case <-timeout.C:
		case <-t.ctx.Done():
		}
		timeout.Stop()
	}
}

// InjectTimeoutNow tells the local Raft to stand for election at once, as a leader
// that hands over to this node would, and returns when Raft has heard it or ctx
// ends. A node that may not lead (Node.MayStand) gets an error.
//
// Raft then asks for votes though the others know a leader, and would do so from
// any state: whoever calls this has reason to think that nobody leads.
func (t *Transport) InjectTimeoutNow(ctx context.Context) error {
	if !t.cfg.Node.MayStand() {
		return errMayNotLead
	}
	return t.tellRaft(ctx, &raft.TimeoutNowRequest{RPCHeader: headerOf(t.self)})
}

// InjectTerm has the local Raft enter a later term that another voter is in, as it does at
// every message of such a term, and returns when that is done or ctx ends. It is a request
// for a vote that no log is old enough to give.
func (t *Transport) InjectTerm(ctx context.Context, voter string, term uint64) error {
	return t.tellRaft(ctx, &raft.RequestVoteRequest{RPCHeader: headerOf(voter), Term: term, LeadershipTransfer: true})
}

// headerOf is how Raft knows a sender.
func headerOf(id string) raft.RPCHeader {
	return raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(id), Addr: []byte(id)}
}

// tellRaft gives the local Raft a request and waits for its answer.
func (t *Transport) tellRaft(ctx context.Context, req any) error {
	answer := make(chan raft.RPCResponse, 1)
	select {
	case t.consume <- raft.RPC{Command: req, RespChan: answer}:
	case <-ctx.Done():
		return ctx.Err()
	case <-t.ctx.Done():
		return raft.ErrTransportShutdown
	}
	select {
	case resp := <-answer:
		return resp.Error
	case <-ctx.Done():
		return ctx.Err()
	case <-t.ctx.Done():
		return raft.ErrTransportShutdown
	}
}
