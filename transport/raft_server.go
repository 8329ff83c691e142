package transport

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/logentry"
)

// raftReadBuffer is large enough to receive a typical burst of replication in one read.
const raftReadBuffer = 64 << 10

var errMayNotLead = errors.New("this node may not lead: it is not a voter, it is stopping, or its disk or replica is unhealthy")

// errPaused is the response to the leader's requests while Node.Paused returns true.
const errPaused = remoteError("replication to this node is paused")

// serveRaft handles the Raft requests on one connection sequentially, on the connection's
// goroutine. It passes requests directly to Raft's consumer channel, and heartbeats directly to
// Raft's heartbeat handler.
func (t *Transport) serveRaft(c *conn) error {
	r := bufio.NewReaderSize(c, raftReadBuffer)
	response := make(chan raft.RPCResponse, 1) // empty between requests
	var in, out []byte
	var offered, start []byte // of an interrupted request; see raft_resume.go
	var compressed decompressor
	certified := IsEncrypted(c.Conn)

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

		switch {
		case kind == raftAskReceived && n == 0:
			var err error
			if offered, err = t.offerPart(c); err != nil {
				return err
			}
			continue
		case kind == raftContinue && n == 0:
			start = offered
			continue
		}

		var body []byte
		if (kind == raftEmptyAppend || kind == raftCommit) && n <= keepScratch {
			// The buffer can be reused, because Raft retains nothing from a request without
			// entries.
			if uint32(cap(in)) < n {
				in = make([]byte, max(n, 512))
			}
			body = in[:n]
		} else {
			body = make([]byte, n)
		}
		if err := t.readBody(c, r, body, start); err != nil {
			return err
		}
		offered, start = nil, nil
		if kind == raftCompressed {
			var err error
			if body, err = compressed.decompress(body); err != nil {
				return err
			}
			kind = raftAppend
		}

		rpc := raft.RPC{RespChan: response}
		var data *io.LimitedReader
		switch kind {
		case raftAppend, raftEmptyAppend, raftCommit:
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
			return command.ErrWrongCertificate.With("%s sent a request in the name of %s", c.remote.ID, id)
		}
		switch req := rpc.Command.(type) {
		case *raft.AppendEntriesRequest:
			for _, e := range req.Entries {
				if err := logentry.CheckSeal(e.Data, e.Extensions); err != nil {
					t.log.Warn("rejected a corrupt log entry", "peer", c.remote.Name, "index", e.Index, "error", err)
					return err
				}
			}
		case *raft.InstallSnapshotRequest:
			// Raft's main loop reads the snapshot data, and must not block on a peer that has
			// disappeared.
			if err := c.SetReadDeadline(time.Now().Add(c.responseTimeout(req.Size))); err != nil {
				return err
			}
			data = &io.LimitedReader{R: r, N: req.Size}
			rpc.Reader = data
		}

		resp, err := t.dispatch(c, rpc, response)
		if err != nil {
			return err
		}
		if kind == raftCommit {
			continue
		}

		if said, ok := resp.Response.(*raft.AppendEntriesResponse); ok && resp.Error == nil {
			if err := t.awaitDurable(rpc.Command.(*raft.AppendEntriesRequest), said, c.done); err != nil {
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
		k := raftResponse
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

// dispatch passes a request to Raft and waits for the response. If it returns an error, the
// connection must be closed.
func (t *Transport) dispatch(c *conn, rpc raft.RPC, response <-chan raft.RPCResponse) (raft.RPCResponse, error) {
	switch rpc.Command.(type) {
	case *raft.AppendEntriesRequest, *raft.InstallSnapshotRequest:
		if t.cfg.Node.Paused() {
			return raft.RPCResponse{Error: errPaused}, nil
		}
	}

	switch req := rpc.Command.(type) {
	case *raft.TimeoutNowRequest:
		if !t.cfg.Node.MayStand() {
			// This is routine when all nodes shut down together. A fault that makes the node
			// ineligible is logged as a warning where it is detected.
			t.log.Info("rejected a leadership transfer because this node is not eligible to lead", "peer", c.remote.Name)
			return raft.RPCResponse{Error: errMayNotLead}, nil
		}
	case *raft.AppendEntriesRequest:
		fn := t.heartbeat.Load()
		fastPath := fn != nil && isHeartbeat(req) && req.Term != 0 && req.Addr != nil
		if fastPath && t.cfg.Node.InTerm(req.Term, func() { (*fn)(rpc) }) {
			return await(c, response)
		}
		if !isHeartbeat(req) {
			if err := t.cfg.Node.BeforeAppend(c.remote.ID, req.Term); err != nil {
				return raft.RPCResponse{}, err
			}
		}
	}

	resp, err := t.toRaft(c, rpc, response)
	switch req := rpc.Command.(type) {
	case *raft.AppendEntriesRequest:
		if err == nil && t.heldByState(req, resp) {
			return t.toRaft(c, raft.RPC{Command: withoutPrevEntry(req), RespChan: rpc.RespChan}, response)
		}
	case *raft.InstallSnapshotRequest:
		if errors.Is(resp.Error, raft.ErrNothingNewToSnapshot) {
			// This node already has the snapshot's state. Report success, so that a leader that has
			// missed responses to its entries continues from here. Otherwise it would send the same
			// snapshot again and again.
			resp = raft.RPCResponse{Response: &raft.InstallSnapshotResponse{RPCHeader: headerOf(t.self), Term: req.Term, Success: true}}
		}
	}
	return resp, err
}

func (t *Transport) toRaft(c *conn, rpc raft.RPC, response <-chan raft.RPCResponse) (raft.RPCResponse, error) {
	select {
	case t.consume <- rpc:
		return await(c, response)
	case <-c.done:
		return raft.RPCResponse{}, raft.ErrTransportShutdown
	}
}

// heldByState reports whether Raft rejected req because its previous entry (req.PrevLogEntry) is
// missing from the log, although this node's replica includes that entry.
//
// Raft looks for the previous entry only in the log and at the last index of the snapshot. After a
// state transfer the entry is not in the log, and Raft stops finding it as soon as one more entry
// has been appended. If the appended entry is never committed, a later leader has to overwrite it,
// and this node would reject that leader forever. Accepting the request is safe, because the
// replica contains only committed entries, which all leaders agree on.
func (t *Transport) heldByState(req *raft.AppendEntriesRequest, resp raft.RPCResponse) bool {
	said, ok := resp.Response.(*raft.AppendEntriesResponse)
	rejected := ok && resp.Error == nil && !said.Success
	return rejected && said.NoRetryBackoff && said.Term == req.Term && t.cfg.Node.HoldsEntry(req.PrevLogEntry, req.PrevLogTerm)
}

// withoutPrevEntry returns a copy of req that has no previous entry for Raft to check, as if its
// entries started the log. Raft would commit up to the end of its log, including old entries beyond
// those in the request, so the commit index is capped at the request's last entry.
func withoutPrevEntry(req *raft.AppendEntriesRequest) *raft.AppendEntriesRequest {
	r := *req
	r.PrevLogEntry, r.PrevLogTerm = 0, 0
	r.LeaderCommitIndex = min(r.LeaderCommitIndex, lastIndex(req))
	return &r
}

func await(c *conn, response <-chan raft.RPCResponse) (raft.RPCResponse, error) {
	select {
	case resp := <-response:
		return resp, nil
	case <-c.done:
		return raft.RPCResponse{}, raft.ErrTransportShutdown
	}
}
