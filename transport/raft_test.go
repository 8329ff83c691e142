package transport

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"reflect"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

// Every message survives encoding with all of its fields. This test fails if hashicorp/raft adds a
// field that the codec does not handle.
func TestRaftCodec_PreservesEveryField(t *testing.T) {
	for _, m := range []any{
		&raft.AppendEntriesRequest{}, &raft.AppendEntriesResponse{},
		&raft.RequestVoteRequest{}, &raft.RequestVoteResponse{},
		&raft.RequestPreVoteRequest{}, &raft.RequestPreVoteResponse{},
		&raft.InstallSnapshotRequest{}, &raft.InstallSnapshotResponse{},
		&raft.TimeoutNowRequest{}, &raft.TimeoutNowResponse{},
	} {
		n := 0
		fill(t, reflect.ValueOf(m).Elem(), &n)
		b := appendMessage(nil, m)
		got := reflect.New(reflect.TypeOf(m).Elem()).Interface()
		if err := decodeMessage(b, got); err != nil {
			t.Errorf("%T: %v", m, err)
			continue
		}
		if !reflect.DeepEqual(m, got) {
			t.Errorf("%T: sent %+v, got %+v", m, m, got)
		}
		for cut := range b {
			if err := decodeMessage(b[:cut], reflect.New(reflect.TypeOf(m).Elem()).Interface()); err == nil {
				t.Errorf("%T: %d of %d bytes were taken for a whole", m, cut, len(b))
			}
		}
		zero := reflect.New(reflect.TypeOf(m).Elem()).Interface()
		if err := decodeMessage(appendMessage(nil, zero), got); err != nil || !reflect.DeepEqual(got, zero) {
			t.Errorf("%T: zero value became %+v, %v", m, got, err)
		}
	}
}

// fill sets every field of v to a distinct value.
func fill(t *testing.T, v reflect.Value, n *int) {
	*n++
	switch {
	case v.Type() == reflect.TypeFor[time.Time]():
		v.Set(reflect.ValueOf(time.Unix(int64(*n), 123456789)))
	case v.Kind() == reflect.Struct:
		for i := range v.NumField() {
			fill(t, v.Field(i), n)
		}
	case v.Kind() == reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		fill(t, v.Elem(), n)
	case v.Kind() == reflect.Slice && v.Type().Elem().Kind() == reflect.Uint8:
		v.SetBytes(fmt.Appendf(nil, "bytes %d", *n))
	case v.Kind() == reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 3, 3))
		for i := range 3 {
			fill(t, v.Index(i), n)
		}
	case v.CanInt():
		v.SetInt(int64(*n))
	case v.CanUint():
		v.SetUint(uint64(*n))
	case v.Kind() == reflect.Bool:
		v.SetBool(true)
	default:
		t.Fatalf("field of kind %v", v.Kind())
	}
}

func header(name string) raft.RPCHeader {
	return raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(name), Addr: []byte(name)}
}

func heartbeat(name string, term uint64) *raft.AppendEntriesRequest {
	return &raft.AppendEntriesRequest{RPCHeader: header(name), Term: term}
}

func replication(name string, term, index uint64, data ...[]byte) *raft.AppendEntriesRequest {
	r := &raft.AppendEntriesRequest{RPCHeader: header(name), Term: term, PrevLogEntry: index - 1, PrevLogTerm: term, LeaderCommitIndex: index - 1}
	for i, d := range data {
		r.Entries = append(r.Entries, &raft.Log{Index: index + uint64(i), Term: term, Data: d})
	}
	return r
}

// acknowledge responds to a Raft request with success.
func acknowledge(rpc raft.RPC) {
	switch req := rpc.Command.(type) {
	case *raft.AppendEntriesRequest:
		resp := &raft.AppendEntriesResponse{RPCHeader: header("n2"), Term: req.Term, Success: true}
		if n := len(req.Entries); n > 0 {
			resp.LastLog = req.Entries[n-1].Index
		}
		rpc.Respond(resp, nil)
	case *raft.RequestVoteRequest:
		rpc.Respond(&raft.RequestVoteResponse{RPCHeader: header("n2"), Term: req.Term, Granted: true}, nil)
	case *raft.RequestPreVoteRequest:
		rpc.Respond(&raft.RequestPreVoteResponse{RPCHeader: header("n2"), Term: req.Term, Granted: true}, nil)
	case *raft.TimeoutNowRequest:
		rpc.Respond(&raft.TimeoutNowResponse{RPCHeader: header("n2")}, nil)
	default:
		rpc.Respond(nil, fmt.Errorf("unexpected %T", req))
	}
}

// consume calls fn for every request on the transport's consumer channel until the transport is
// closed.
func consume(t *Transport, fn func(raft.RPC)) {
	go func() {
		for {
			select {
			case rpc := <-t.Consumer():
				fn(rpc)
			case <-t.ctx.Done():
				return
			}
		}
	}()
}

func TestRaftRequests_ReturnResponsesAndErrors(t *testing.T) {
	b := newAddrBook()
	cfg := testConfig(t, b, hello("n2"))
	var mayLead atomic.Bool
	cfg.Node.(*testNode).mayStand = mayLead.Load
	n1, n2 := start(t, b, testConfig(t, b, hello("n1")), nil), start(t, b, cfg, nil)
	consume(n2, acknowledge)

	var ae raft.AppendEntriesResponse
	if err := n1.AppendEntries("n2", "n2", replication("n1", 3, 7, []byte("a"), []byte("b")), &ae); err != nil || !ae.Success || ae.LastLog != 8 {
		t.Errorf("AppendEntries: %+v, %v", ae, err)
	}
	var vote raft.RequestVoteResponse
	if err := n1.RequestVote("n2", "n2", &raft.RequestVoteRequest{RPCHeader: header("n1"), Term: 4}, &vote); err != nil || !vote.Granted || vote.Term != 4 {
		t.Errorf("RequestVote: %+v, %v", vote, err)
	}
	var pre raft.RequestPreVoteResponse
	if err := n1.RequestPreVote("n2", "n2", &raft.RequestPreVoteRequest{RPCHeader: header("n1"), Term: 5}, &pre); err != nil || !pre.Granted || pre.Term != 5 {
		t.Errorf("RequestPreVote: %+v, %v", pre, err)
	}
	var install raft.InstallSnapshotResponse
	err := n1.InstallSnapshot("n2", "n2", &raft.InstallSnapshotRequest{RPCHeader: header("n1"), Size: 4}, &install, bytes.NewReader([]byte("data")))
	if err == nil || !bytes.Contains([]byte(err.Error()), []byte("unexpected *raft.InstallSnapshotRequest")) {
		t.Errorf("error of the other side: %v", err)
	}
	// TimeoutNow is rejected while the node may not lead, and delivered once it may.
	if err := n1.TimeoutNow("n2", "n2", &raft.TimeoutNowRequest{RPCHeader: header("n1")}, &raft.TimeoutNowResponse{}); err == nil {
		t.Error("a learner was told to lead")
	}
	mayLead.Store(true)
	if err := n1.TimeoutNow("n2", "n2", &raft.TimeoutNowRequest{RPCHeader: header("n1")}, &raft.TimeoutNowResponse{}); err != nil {
		t.Errorf("TimeoutNow: %v", err)
	}
	if n1.LocalAddr() != "n1" || n1.DecodePeer(n1.EncodePeer("n2", "n2")) != "n2" {
		t.Error("addresses are not ids")
	}
}

// After a state transfer has moved a peer ahead, replication continues from the peer's last entry,
// but only if the peer's Raft confirms that entry.
func TestAppendEntries_SkipsEntriesPeerGotByTransfer(t *testing.T) {
	const last = 100
	for name, c := range map[string]struct {
		ours, theirs uint64 // term of the last entry on each side
		term         uint64 // term in the peer's response
		skips        bool
	}{
		"the same entry":            {ours: 3, theirs: 3, term: 4, skips: true},
		"another entry":             {ours: 3, theirs: 2, term: 4},
		"not in this node's log":    {ours: 0, theirs: 3, term: 4},
		"this node leads no longer": {ours: 3, theirs: 3, term: 5},
	} {
		t.Run(name, func(t *testing.T) {
			b := newAddrBook()
			cfg := testConfig(t, b, hello("n1"))
			cfg.Node.(*testNode).entryTerm = func(index uint64) (uint64, bool) { return c.ours, index == last && c.ours != 0 }
			n1 := start(t, b, cfg, handlerFuncs{})
			n2 := start(t, b, testConfig(t, b, hello("n2")), handlerFuncs{})
			consume(n2, func(rpc raft.RPC) {
				a := rpc.Command.(*raft.AppendEntriesRequest)
				matches := a.PrevLogEntry == last && a.PrevLogTerm == c.theirs && a.Term >= c.term
				rpc.Respond(&raft.AppendEntriesResponse{RPCHeader: header("n2"), Term: c.term, LastLog: last, Success: matches, NoRetryBackoff: !matches}, nil)
			})
			args, resp := replication("n1", 4, 11, []byte("x"), []byte("y")), &raft.AppendEntriesResponse{}
			if err := n1.AppendEntries("n2", "n2", args, resp); err != nil {
				t.Fatal(err)
			}
			reached := args.Entries[len(args.Entries)-1].Index
			if resp.Success != c.skips || (c.skips && reached != last) || (!c.skips && reached != 12) || resp.LastLog != last {
				t.Errorf("entries end at %d, answer %+v; want it to skip: %v", reached, resp, c.skips)
			}
		})
	}
}

// When a peer fails to append, the entries that it already has are reported to Raft as progress, so
// Raft does not back off. The transport must pause, or Raft would resend the remaining entries in a
// tight loop.
func TestAppendEntries_PausesAfterFailedAppend(t *testing.T) {
	simulated(t, func(t *testing.T) {
		const last = 11
		b := newAddrBook()
		cfg := testConfig(t, b, hello("n1"))
		cfg.Node.(*testNode).entryTerm = func(index uint64) (uint64, bool) { return 4, index == last }
		n1 := start(t, b, cfg, handlerFuncs{})
		n2 := start(t, b, testConfig(t, b, hello("n2")), handlerFuncs{})
		consume(n2, func(rpc raft.RPC) {
			a := rpc.Command.(*raft.AppendEntriesRequest)
			rpc.Respond(&raft.AppendEntriesResponse{RPCHeader: header("n2"), Term: 4, LastLog: last, Success: len(a.Entries) == 0}, nil)
		})
		args, resp := replication("n1", 4, last, []byte("x"), []byte("y")), &raft.AppendEntriesResponse{}
		began := time.Now()
		if err := n1.AppendEntries("n2", "n2", args, resp); err != nil {
			t.Fatal(err)
		}
		if took := time.Since(began); took < appendPause {
			t.Errorf("it was asked again after %v", took)
		}
		if reached := args.Entries[len(args.Entries)-1].Index; !resp.Success || reached != last {
			t.Errorf("entries end at %d, answer %+v: what it has is not gone back behind", reached, resp)
		}
	})
}

func TestTimeoutNow_NeverReachesLearner(t *testing.T) {
	n1, n2, _ := pair(t, nil) // MayStand returns false
	var reached atomic.Bool
	consume(n2, func(rpc raft.RPC) { reached.Store(true); acknowledge(rpc) })
	err := n1.TimeoutNow("n2", "n2", &raft.TimeoutNowRequest{RPCHeader: header("n1")}, &raft.TimeoutNowResponse{})
	if err == nil || reached.Load() {
		t.Fatalf("err %v, reached %v", err, reached.Load())
	}
}

// While Raft's main loop is blocked, heartbeats still reach the heartbeat handler over a separate
// connection.
func TestHeartbeat_BypassesBlockedReplication(t *testing.T) {
	n1, n2, _ := pair(t, nil) // nothing reads n2's consumer channel yet
	var beats atomic.Int64
	n2.SetHeartbeatHandler(func(rpc raft.RPC) { beats.Add(1); acknowledge(rpc) })
	bulk := later(func() error {
		return n1.AppendEntries("n2", "n2", replication("n1", 1, 1, make([]byte, 1<<20)), &raft.AppendEntriesResponse{})
	})
	p, err := n1.AppendEntriesPipeline("n2", "n2")
	if err != nil {
		t.Fatal(err)
	}
	defer p.Close()
	if _, err := p.AppendEntries(replication("n1", 1, 1, make([]byte, 1<<20)), &raft.AppendEntriesResponse{}); err != nil {
		t.Fatal(err)
	}
	for range 20 {
		var resp raft.AppendEntriesResponse
		if err := n1.AppendEntries("n2", "n2", heartbeat("n1", 1), &resp); err != nil || !resp.Success {
			t.Fatalf("%+v, %v", resp, err)
		}
	}
	if beats.Load() != 20 {
		t.Errorf("%d heartbeats at the handler", beats.Load())
	}
	consume(n2, acknowledge)
	if err := soon(t, "bulk answered", bulk); err != nil {
		t.Error(err)
	}
	soon(t, "pipelined bulk answered", p.Consumer())
	// Without a handler, heartbeats go to the consumer channel.
	n2.SetHeartbeatHandler(nil)
	if err := n1.AppendEntries("n2", "n2", heartbeat("n1", 1), &raft.AppendEntriesResponse{}); err != nil {
		t.Error(err)
	}
}

// Only Raft's main loop may change the term.
func TestHeartbeat_OfOtherTermGoesToMainLoop(t *testing.T) {
	b := newAddrBook()
	n1 := start(t, b, testConfig(t, b, hello("n1")), nil)
	cfg := testConfig(t, b, hello("n2"))
	cfg.Node.(*testNode).inTerm = func(term uint64, fn func()) bool {
		if term == 7 {
			fn()
		}
		return term == 7
	}
	n2 := start(t, b, cfg, nil)
	var beside, loop atomic.Int64
	n2.SetHeartbeatHandler(func(rpc raft.RPC) { beside.Add(1); acknowledge(rpc) })
	consume(n2, func(rpc raft.RPC) { loop.Add(1); acknowledge(rpc) })
	for _, term := range []uint64{6, 7, 7, 8} {
		if err := n1.AppendEntries("n2", "n2", heartbeat("n1", term), new(raft.AppendEntriesResponse)); err != nil {
			t.Fatal(err)
		}
	}
	if beside.Load() != 2 || loop.Load() != 2 {
		t.Errorf("%d heartbeats beside Raft's loop, %d in it", beside.Load(), loop.Load())
	}
}

func TestPipeline_DeliversAllResponsesInOrder(t *testing.T) {
	n1, n2, _ := pair(t, nil)
	consume(n2, acknowledge)
	p, err := n1.AppendEntriesPipeline("n2", "n2")
	if err != nil {
		t.Fatal(err)
	}
	const n = 500
	got := later(func() error {
		for i := range uint64(n) {
			f := <-p.Consumer()
			if f.Error() != nil || f.Request().Entries[0].Index != i+1 || f.Response().LastLog != i+1 || f.Start().IsZero() {
				return fmt.Errorf("answer %d: %+v for %+v, %v", i, f.Response(), f.Request(), f.Error())
			}
		}
		return nil
	})
	for i := range uint64(n) {
		if _, err := p.AppendEntries(replication("n1", 1, i+1, []byte("x")), &raft.AppendEntriesResponse{}); err != nil {
			t.Fatal(err)
		}
	}
	if err := soon(t, "all answers", got); err != nil {
		t.Fatal(err)
	}
	p.Close()
	if _, err := p.AppendEntries(replication("n1", 1, 1, []byte("x")), &raft.AppendEntriesResponse{}); err == nil {
		t.Error("a closed pipeline took a request")
	}
}

// hashicorp/raft treats everything that a pipeline delivers as contact with the peer, so a failure
// must be reported only by the next request.
func TestPipeline_DoesNotReportFailureAsContact(t *testing.T) {
	n1, n2, _ := pair(t, nil)
	p, err := n1.AppendEntriesPipeline("n2", "n2")
	if err != nil {
		t.Fatal(err)
	}
	defer p.Close()
	f, err := p.AppendEntries(replication("n1", 1, 1, []byte("x")), &raft.AppendEntriesResponse{})
	if err != nil {
		t.Fatal(err)
	}
	n2.Close()
	if err := soon(t, "failure", later(f.Error)); err == nil {
		t.Fatal("answered by nobody")
	}
	eventually(t, "the next request fails", func() bool {
		_, err := p.AppendEntries(replication("n1", 1, 1), &raft.AppendEntriesResponse{})
		return err != nil
	})
	select {
	case f := <-p.Consumer():
		t.Fatalf("delivered: %+v", f.Response())
	default:
	}
}

// Entries beyond the size limit are left for the next request, with or without a pipeline. A single
// oversized entry is sent alone.
func TestAppendEntries_LimitsRequestSize(t *testing.T) {
	n1, n2, _ := pair(t, nil)
	consume(n2, acknowledge)
	p, err := n1.AppendEntriesPipeline("n2", "n2")
	if err != nil {
		t.Fatal(err)
	}
	defer p.Close()
	mib := make([]byte, 1<<20)
	for name, tc := range map[string]struct {
		entries [][]byte
		sent    int
	}{
		"small": {[][]byte{mib[:10], mib[:10]}, 2},
		"many":  {[][]byte{mib, mib, mib, mib, mib, mib}, 4},
		"huge":  {[][]byte{make([]byte, 2*maxAppendBytes), mib[:1]}, 1},
	} {
		req, resp := replication("n1", 1, 1, tc.entries...), raft.AppendEntriesResponse{}
		if err := n1.AppendEntries("n2", "n2", req, &resp); err != nil || len(req.Entries) != tc.sent || resp.LastLog != uint64(tc.sent) {
			t.Errorf("%s: %d entries sent, %+v, %v", name, len(req.Entries), resp, err)
		}
		req = replication("n1", 1, 1, tc.entries...)
		if _, err := p.AppendEntries(req, &raft.AppendEntriesResponse{}); err != nil {
			t.Fatal(err)
		}
		if f := soon(t, "answer", p.Consumer()); len(f.Request().Entries) != tc.sent || f.Response().LastLog != uint64(tc.sent) {
			t.Errorf("%s: %d entries sent in the pipeline, %+v", name, len(f.Request().Entries), f.Response())
		}
	}
}

// A request that finds dead connections in the pool replaces them and succeeds.
func TestRaftRequests_ReplaceDeadPooledConnections(t *testing.T) {
	n1, n2, b := pair(t, nil)
	consume(n2, acknowledge)
	ask := func() error {
		return n1.RequestVote("n2", "n2", &raft.RequestVoteRequest{RPCHeader: header("n1"), Term: 4}, &raft.RequestVoteResponse{})
	}
	var asks []<-chan error
	for range 5 {
		asks = append(asks, later(ask))
	}
	for _, a := range asks {
		if err := soon(t, "answer", a); err != nil {
			t.Fatal(err)
		}
	}
	p := n1.peer("n2")
	p.mu.Lock()
	pooled := len(p.idle)
	p.mu.Unlock()
	if pooled == 0 || pooled > maxIdleRaft {
		t.Errorf("%d connections pooled", pooled)
	}
	n2.Close()
	again := start(t, b, testConfig(t, b, hello("n2")), nil)
	consume(again, acknowledge)
	if err := ask(); err != nil {
		t.Fatal(err)
	}
}

// The leader holds replication to an unreachable peer. Each case ends the wait in a different way.
func TestAppendEntries_IsHeldForUnreachablePeer(t *testing.T) {
	for name, tc := range map[string]struct {
		end      func(t *testing.T, n1 *Transport, b *addrBook)
		answered bool
	}{
		"until it listens": {func(t *testing.T, n1 *Transport, b *addrBook) {
			consume(start(t, b, testConfig(t, b, hello("n2")), nil), acknowledge)
		}, true},
		"until it introduces itself": {func(t *testing.T, n1 *Transport, b *addrBook) {
			other := newAddrBook() // n1 must learn the address from the handshake
			n2 := start(t, other, testConfig(t, other, hello("n2")), nil)
			consume(n2, acknowledge)
			if _, err := n2.CallAddr(within(t, testTimeout), n1.Addr(), 1, nil); err != nil {
				t.Fatal(err)
			}
		}, true},
		"until this node leads no more": {func(_ *testing.T, n1 *Transport, _ *addrBook) { n1.SetLeading(false) }, false},
		"until it is disconnected":      {func(_ *testing.T, n1 *Transport, _ *addrBook) { n1.Disconnect("n2") }, false},
		"until this node closes":        {func(_ *testing.T, n1 *Transport, _ *addrBook) { n1.Close() }, false},
	} {
		t.Run(name, func(t *testing.T) {
			simulated(t, func(t *testing.T) {
				b := newAddrBook()
				n1 := start(t, b, testConfig(t, b, hello("n1")), nil)
				tries := rejectingListener(t, b, "n2")
				n1.SetLeading(true)
				held := later(func() error {
					return n1.AppendEntries("n2", "n2", replication("n1", 1, 1, []byte("x")), &raft.AppendEntriesResponse{})
				})
				// Heartbeats and votes fail as usual while the replication request is held.
				for range 5 {
					if err := n1.AppendEntries("n2", "n2", heartbeat("n1", 1), &raft.AppendEntriesResponse{}); err == nil {
						t.Fatal("heartbeat answered by nobody")
					}
					if err := n1.RequestVote("n2", "n2", &raft.RequestVoteRequest{}, &raft.RequestVoteResponse{}); err == nil {
						t.Fatal("vote answered by nobody")
					}
				}
				assertHeld(t, held, tries, 15)
				tc.end(t, n1, b)
				if err := soon(t, "end of the wait", held); (err == nil) != tc.answered {
					t.Fatalf("got %v", err)
				}
			})
		})
	}
	t.Run("not when not leading", func(t *testing.T) {
		simulated(t, func(t *testing.T) {
			b := newAddrBook()
			n1 := start(t, b, testConfig(t, b, hello("n1")), nil)
			b.set("n2", freeAddr(t))
			n1.SetLeading(true)
			n1.SetLeading(false)
			if err := n1.AppendEntries("n2", "n2", replication("n1", 1, 1, []byte("x")), &raft.AppendEntriesResponse{}); err == nil {
				t.Fatal("answered by nobody")
			}
		})
	})
	t.Run("not when the peer's Raft refuses", func(t *testing.T) {
		simulated(t, func(t *testing.T) {
			n1, n2, _ := pair(t, nil)
			consume(n2, func(rpc raft.RPC) { rpc.Respond(nil, errors.New("no")) })
			n1.SetLeading(true)
			if err := n1.AppendEntries("n2", "n2", replication("n1", 1, 1, []byte("x")), &raft.AppendEntriesResponse{}); err == nil || err.Error() != "no" {
				t.Fatalf("got %v", err)
			}
		})
	})
}

// rejectingListener listens in place of the node id and closes every connection at once. It returns
// the number of connection attempts.
func rejectingListener(t *testing.T, b *addrBook, id string) *atomic.Int64 {
	listen, _ := networkOf(t)
	l, err := listen("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	b.set(id, l.Addr().String())
	tries := new(atomic.Int64)
	go func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			tries.Add(1)
			c.Close()
		}
	}()
	return tries
}

// assertHeld checks that a held request has not returned after n connection attempts.
func assertHeld(t *testing.T, held <-chan error, tries *atomic.Int64, n int64) {
	t.Helper()
	eventually(t, "enough tries", func() bool { return tries.Load() >= n })
	select {
	case err := <-held:
		t.Fatalf("not held: %v", err)
	default:
	}
}

// Replication is also held for a peer that accepts connections but never responds, like a stopped
// process.
func TestAppendEntries_IsHeldForUnresponsivePeer(t *testing.T) {
	simulated(t, func(t *testing.T) {
		b := newAddrBook()
		cfg := testConfig(t, b, hello("n1"))
		cfg.DialTimeout = 50 * time.Millisecond
		n1 := start(t, b, cfg, nil)
		n2, err := Listen(testConfig(t, b, hello("n2")))
		if err != nil {
			t.Fatal(err)
		}
		defer n2.Close()
		var dials atomic.Int64
		b.set("n2", newRelay(t, n2.Addr(), func(_ bool, b []byte) int { dials.Add(1); return len(b) }).addr())
		n1.SetLeading(true)
		held := later(func() error {
			return n1.AppendEntries("n2", "n2", replication("n1", 1, 1, []byte("x")), &raft.AppendEntriesResponse{})
		})
		assertHeld(t, held, &dials, 3)
		n2.Serve(handlerFuncs{})
		consume(n2, acknowledge)
		if err := soon(t, "answer", held); err != nil {
			t.Fatal(err)
		}
	})
}

// The snapshot request is sent only after BeforeInstall succeeds. Losing leadership cancels
// BeforeInstall.
func TestInstallSnapshot_WaitsForBeforeInstall(t *testing.T) {
	b := newAddrBook()
	cfg := testConfig(t, b, hello("n1"))
	var before func(ctx context.Context, to string) error
	cfg.Node.(*testNode).beforeInstall = func(ctx context.Context, to string) error { return before(ctx, to) }
	n1, n2 := start(t, b, cfg, nil), start(t, b, testConfig(t, b, hello("n2")), nil)
	var prepared atomic.Bool
	got := make(chan string, 10)
	consume(n2, func(rpc raft.RPC) {
		req := rpc.Command.(*raft.InstallSnapshotRequest)
		data, err := io.ReadAll(rpc.Reader)
		got <- fmt.Sprintf("%d %s %v %v", req.LastLogIndex, data, err, prepared.Load())
		rpc.Respond(&raft.InstallSnapshotResponse{Term: req.Term, Success: true}, nil)
	})
	install := func() error {
		var resp raft.InstallSnapshotResponse
		err := n1.InstallSnapshot("n2", "n2", &raft.InstallSnapshotRequest{RPCHeader: header("n1"), Term: 7, LastLogIndex: 5, Size: 4}, &resp, bytes.NewReader([]byte("data")))
		if err == nil && (!resp.Success || resp.Term != 7) {
			err = fmt.Errorf("answer %+v", resp)
		}
		return err
	}
	before = func(_ context.Context, to string) error { prepared.Store(to == "n2"); return nil }
	if err := install(); err != nil {
		t.Fatal(err)
	}
	if s := soon(t, "snapshot", got); s != "5 data <nil> true" {
		t.Errorf("got %q", s)
	}
	failure := errors.New("disk full")
	before = func(context.Context, string) error { return failure }
	if err := install(); !errors.Is(err, failure) {
		t.Errorf("got %v", err)
	}
	n1.SetLeading(true)
	for _, tc := range []struct {
		name string
		end  func()
	}{
		{"leadership ends", func() { n1.SetLeading(false) }},
		{"peer is removed", func() { n1.Disconnect("n2") }},
		{"this node closes", func() { n1.Close() }},
	} {
		waiting := make(chan struct{})
		before = func(ctx context.Context, _ string) error { close(waiting); <-ctx.Done(); return ctx.Err() }
		err := later(install)
		soon(t, "wait", waiting)
		tc.end()
		if err := soon(t, tc.name, err); !errors.Is(err, context.Canceled) {
			t.Errorf("%s: %v", tc.name, err)
		}
	}
	if len(got) > 0 {
		t.Error("a snapshot went out without its copy")
	}
}

// Raft requests in flight fail, calls are not affected, and the next Raft request succeeds.
func TestCloseStreams_ClosesOnlyRaftConnections(t *testing.T) {
	n1, n2, _ := pair(t, nil)
	if _, err := n1.Call(within(t, testTimeout), "n2", 1, nil); err != nil {
		t.Fatal(err)
	}
	inFlight := later(func() error {
		return n1.AppendEntries("n2", "n2", replication("n1", 1, 1, []byte("x")), &raft.AppendEntriesResponse{})
	})
	soon(t, "request at the other side", n2.Consumer()) // never responded to
	n1.mu.Lock()
	before := len(n1.conns)
	n1.mu.Unlock()
	n1.CloseStreams()
	if err := soon(t, "failure", inFlight); err == nil {
		t.Fatal("answered by nobody")
	}
	n1.mu.Lock()
	after := len(n1.conns)
	n1.mu.Unlock()
	if before != 2 || after != 1 {
		t.Errorf("%d connections before, %d after", before, after)
	}
	consume(n2, acknowledge)
	if err := n1.AppendEntries("n2", "n2", replication("n1", 1, 1, []byte("x")), &raft.AppendEntriesResponse{}); err != nil {
		t.Fatal(err)
	}
	n2.CloseStreams() // the accepting side too
	if err := n1.AppendEntries("n2", "n2", replication("n1", 1, 1, []byte("x")), &raft.AppendEntriesResponse{}); err != nil {
		t.Fatal(err)
	}
}

// BenchmarkAppendEntries compares this transport with hashicorp/raft's NetworkTransport for small
// entries, with and without a pipeline.
func BenchmarkAppendEntries(b *testing.B) {
	bk := newAddrBook()
	n1, n2 := start(b, bk, testConfig(b, bk, hello("n1")), nil), start(b, bk, testConfig(b, bk, hello("n2")), nil)
	consume(n2, acknowledge)

	lib := func() *raft.NetworkTransport {
		cfg := &raft.NetworkTransportConfig{MaxPool: 3, Timeout: time.Second, Logger: hclog.NewNullLogger()}
		l, err := raft.NewTCPTransportWithConfig("127.0.0.1:0", nil, cfg)
		if err != nil {
			b.Fatal(err)
		}
		b.Cleanup(func() { l.CloseStreams(); l.Close() })
		return l
	}
	l1, l2 := lib(), lib()
	done := make(chan struct{})
	defer close(done)
	go func() {
		for {
			select {
			case rpc := <-l2.Consumer():
				acknowledge(rpc)
			case <-done:
				return
			}
		}
	}()

	for _, entries := range []int{0, 1, 16} {
		data := make([][]byte, entries)
		for i := range data {
			data[i] = make([]byte, 512)
		}
		for _, tr := range []struct {
			name string
			raft.Transport
			to raft.ServerAddress
		}{{"ours", n1, "n2"}, {"library", l1, l2.LocalAddr()}} {
			b.Run(fmt.Sprintf("entries=%d/one/%s", entries, tr.name), func(b *testing.B) {
				b.ReportAllocs()
				for i := range b.N {
					if err := tr.AppendEntries("n2", tr.to, replication("n1", 1, uint64(i+1), data...), &raft.AppendEntriesResponse{}); err != nil {
						b.Fatal(err)
					}
				}
			})
			b.Run(fmt.Sprintf("entries=%d/pipeline/%s", entries, tr.name), func(b *testing.B) {
				p, err := tr.AppendEntriesPipeline("n2", tr.to)
				if err != nil {
					b.Fatal(err)
				}
				defer p.Close()
				b.ReportAllocs()
				all := make(chan struct{})
				go func() {
					defer close(all)
					for range b.N {
						<-p.Consumer()
					}
				}()
				for i := range b.N {
					if _, err := p.AppendEntries(replication("n1", 1, uint64(i+1), data...), &raft.AppendEntriesResponse{}); err != nil {
						b.Fatal(err)
					}
				}
				<-all
			})
		}
	}
}

// A muted leader sends neither heartbeats nor entries, with or without a pipeline, and its
// replication is held.
func TestAppendEntries_SendsNothingWhileMuted(t *testing.T) {
	simulated(t, func(t *testing.T) {
		b := newAddrBook()
		var muted atomic.Bool
		cfg := testConfig(t, b, hello("n1"))
		cfg.Node.(*testNode).muted = muted.Load
		n1 := start(t, b, cfg, nil)
		var heard atomic.Int32
		consume(start(t, b, testConfig(t, b, hello("n2")), nil), func(rpc raft.RPC) {
			heard.Add(1)
			acknowledge(rpc)
		})
		n1.SetLeading(true)
		pipe, err := n1.AppendEntriesPipeline("n2", "n2")
		if err != nil {
			t.Fatal(err)
		}
		muted.Store(true)
		if err := n1.AppendEntries("n2", "n2", heartbeat("n1", 1), &raft.AppendEntriesResponse{}); !errors.Is(err, errMuted) {
			t.Errorf("heartbeat: %v", err)
		}
		if _, err := pipe.AppendEntries(replication("n1", 1, 1, []byte("x")), &raft.AppendEntriesResponse{}); !errors.Is(err, errMuted) {
			t.Errorf("pipeline: %v", err)
		}
		held := later(func() error {
			return n1.AppendEntries("n2", "n2", replication("n1", 1, 1, []byte("x")), &raft.AppendEntriesResponse{})
		})
		select {
		case err := <-held:
			t.Errorf("replication ended: %v", err)
		case <-time.After(2 * maxHoldDelay):
		}
		if n := heard.Load(); n > 0 {
			t.Errorf("%d requests arrived", n)
		}
		muted.Store(false)
		if err := soon(t, "replication goes on", held); err != nil {
			t.Error(err)
		}
	})
}

// Raft stops reading responses after the first rejection, but may still be about to send a request.
func TestPipeline_ClosesAfterRejection(t *testing.T) {
	n1, n2, _ := pair(t, nil)
	consume(n2, func(rpc raft.RPC) {
		rpc.Respond(&raft.AppendEntriesResponse{RPCHeader: header("n2"), Term: 1}, nil)
	})
	p, err := n1.AppendEntriesPipeline("n2", "n2")
	if err != nil {
		t.Fatal(err)
	}
	defer p.Close()
	sent := later(func() error {
		for i := uint64(1); ; i++ {
			if _, err := p.AppendEntries(replication("n1", 1, i, []byte("x")), &raft.AppendEntriesResponse{}); err != nil {
				return nil
			}
		}
	})
	if f := soon(t, "the refusal", p.Consumer()); f.Error() != nil || f.Response().Success {
		t.Fatalf("answer %+v, %v", f.Response(), f.Error())
	}
	soon(t, "the end of the sending", sent)
}
