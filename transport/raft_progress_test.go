package transport

import (
	"testing"

	"github.com/hashicorp/raft"
)

// Acknowledgments from an earlier term do not count toward the current term.
func TestProgress_CountsOnlyCurrentTerm(t *testing.T) {
	n1, n2, _ := pair(t, nil)
	consume(n2, func(rpc raft.RPC) {
		if args := rpc.Command.(*raft.AppendEntriesRequest); args.PrevLogEntry > 100 {
			rpc.Respond(&raft.AppendEntriesResponse{RPCHeader: header("n2"), Term: args.Term, NoRetryBackoff: true}, nil)
			return
		}
		acknowledge(rpc)
	})
	send := func(term, index uint64, entries int) {
		t.Helper()
		if err := n1.AppendEntries("n2", "n2", replication("n1", term, index, make([][]byte, entries)...), &raft.AppendEntriesResponse{}); err != nil {
			t.Fatal(err)
		}
	}
	holds := later(func() error { return n1.AwaitReplicated(within(t, testTimeout), "n2", 5, 9) })
	send(4, 1, 20)
	send(5, 8, 0)
	select {
	case <-holds:
		t.Fatal("what it held in an earlier term counts")
	default:
	}
	send(5, 8, 2)
	if err := soon(t, "it holds the entry", holds); err != nil {
		t.Fatal(err)
	}
	send(5, 200, 1)
	send(5, 200, 1)
	if r := n1.Replication("n2"); r.Term != 5 || r.Index != 9 || r.Refusals != 2 || r.Busy || r.At.IsZero() {
		t.Errorf("%+v; want term 5, index 9 and 2 refusals since", r)
	}
	send(5, 10, 1)
	if r := n1.Replication("n2"); r.Index != 10 || r.Refusals != 0 {
		t.Errorf("%+v after it came further", r)
	}
}

// After a state transfer, a node's replica may include the entry that precedes a request although
// its log does not. The request is then passed to Raft as if its entries started the log, and must
// commit nothing beyond those entries.
func TestAppendEntries_AcceptsPreviousEntryHeldOnlyByState(t *testing.T) {
	b := newAddrBook()
	cfg := testConfig(t, b, hello("n2"))
	cfg.Node.(*testNode).holdsEntry = func(index, term uint64) bool { return index == 9 && term == 4 }
	n1, n2 := start(t, b, testConfig(t, b, hello("n1")), nil), start(t, b, cfg, nil)
	var got *raft.AppendEntriesRequest
	consume(n2, func(rpc raft.RPC) {
		got = rpc.Command.(*raft.AppendEntriesRequest)
		lacks := got.PrevLogEntry > 0
		rpc.Respond(&raft.AppendEntriesResponse{RPCHeader: header("n2"), Term: got.Term, Success: !lacks, NoRetryBackoff: lacks}, nil)
	})
	for name, c := range map[string]struct {
		index, term uint64 // index of the first entry; term of the entry before it
		taken       bool
	}{
		"behind the state":                {10, 4, true},
		"behind another entry there":      {10, 5, false},
		"behind what the state is not at": {11, 4, false},
	} {
		args := replication("n1", 6, c.index, []byte("x"), []byte("y"))
		args.PrevLogTerm, args.LeaderCommitIndex = c.term, 100
		var resp raft.AppendEntriesResponse
		if err := n1.AppendEntries("n2", "n2", args, &resp); err != nil {
			t.Fatal(err)
		}
		if resp.Success != c.taken || (c.taken && (got.PrevLogTerm != 0 || len(got.Entries) != 2 || got.LeaderCommitIndex != c.index+1)) {
			t.Errorf("%s: answer %+v to %+v", name, resp, got)
		}
	}
}
