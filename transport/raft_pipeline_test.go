package transport

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

// A learner receives new entries in batches, unless a request on the learner is waiting for them.
func TestPipeline_BatchesEntriesForLearners(t *testing.T) {
	simulated(t, func(t *testing.T) {
		var learns atomic.Bool
		b := newAddrBook()
		cfg := testConfig(t, b, hello("n1"))
		cfg.BatchDelay, cfg.Node.(*testNode).votes = time.Hour, func(string) bool { return !learns.Load() }
		n1, n2 := start(t, b, cfg, nil), start(t, b, testConfig(t, b, hello("n2")), nil)
		consume(n2, acknowledge)
		p, err := n1.AppendEntriesPipeline("n2", "n2")
		if err != nil {
			t.Fatal(err)
		}
		defer p.Close()
		index := uint64(0)
		send := func(entries int) <-chan error {
			args := replication("n1", 1, index+1, make([][]byte, entries)...)
			index += uint64(entries)
			sent := later(func() error {
				_, err := p.AppendEntries(args, &raft.AppendEntriesResponse{})
				return err
			})
			if f := soon(t, "an answer", p.Consumer()); f.Error() != nil || f.Request() != args {
				t.Fatalf("answer to %+v: %v", f.Request(), f.Error())
			}
			return sent
		}
		goesOn := func(what string, sent <-chan error) {
			t.Helper()
			if err := soon(t, what, sent); err != nil {
				t.Fatal(err)
			}
		}
		goesOn("the next to a voter", send(1))
		learns.Store(true)
		goesOn("the next without entries", send(0))
		goesOn("the next to who is behind", send(fullBatch))
		sent := send(1)
		select {
		case <-sent:
			t.Fatal("the next entry leaves alone")
		case <-time.After(20 * time.Millisecond):
		}
		n1.Hurry("n2")
		goesOn("the next once somebody waits", sent)
	})
}

// Raft sends a request at every commit interval, even if nothing has changed.
func TestPipeline_SuppressesRedundantRequests(t *testing.T) {
	n1, n2, _ := pair(t, nil)
	commits := make(chan uint64, 100)
	consume(n2, func(rpc raft.RPC) {
		commits <- rpc.Command.(*raft.AppendEntriesRequest).LeaderCommitIndex
		acknowledge(rpc)
	})
	p, err := n1.AppendEntriesPipeline("n2", "n2")
	if err != nil {
		t.Fatal(err)
	}
	notify := func(commit uint64) {
		t.Helper()
		args := replication("n1", 1, 10)
		args.LeaderCommitIndex = commit
		if _, err := p.AppendEntries(args, &raft.AppendEntriesResponse{}); err != nil {
			t.Fatal(err)
		}
	}
	for range 20 {
		notify(7)
	}
	notify(8)
	if a, b := soon(t, "the first", commits), soon(t, "the news", commits); a != 7 || b != 8 {
		t.Errorf("the peer was told of commits %d and %d; want 7 and 8", a, b)
	}
	eventually(t, "it is told again, so that a dead connection shows", func() bool { notify(8); return len(commits) > 0 })
	p.Close()
	if _, err := p.AppendEntries(replication("n1", 1, 10), &raft.AppendEntriesResponse{}); err == nil {
		t.Error("a closed pipeline took a request")
	}
}

// During a leadership transfer, Raft sends requests in a tight loop until the peer has acknowledged
// all entries.
func TestPipeline_ThrottlesEmptyRequestsWhileEntriesAreOutstanding(t *testing.T) {
	simulated(t, func(t *testing.T) {
		n1, n2, _ := pair(t, nil)
		entries := make(chan raft.RPC, 1)
		consume(n2, func(rpc raft.RPC) {
			if len(rpc.Command.(*raft.AppendEntriesRequest).Entries) > 0 {
				entries <- rpc
				return
			}
			acknowledge(rpc)
		})
		p, err := n1.AppendEntriesPipeline("n2", "n2")
		if err != nil {
			t.Fatal(err)
		}
		defer p.Close()
		ask := func(args *raft.AppendEntriesRequest) error {
			_, err := p.AppendEntries(args, &raft.AppendEntriesResponse{})
			return err
		}
		if err := ask(replication("n1", 1, 1, []byte("x"))); err != nil {
			t.Fatal(err)
		}
		unanswered := soon(t, "the entry", entries)
		asked := later(func() error {
			for range 100 {
				args := replication("n1", 1, 2)
				args.LeaderCommitIndex = 0 // the peer already received this commit index with the entry
				if err := ask(args); err != nil {
					return err
				}
			}
			return nil
		})
		select {
		case <-asked:
			t.Fatal("it may ask as often as it likes")
		case <-time.After(20 * time.Millisecond):
		}
		go func() {
			for t.Context().Err() == nil {
				select {
				case <-p.Consumer():
				case <-t.Context().Done():
				}
			}
		}()
		acknowledge(unanswered)
		if err := soon(t, "the answer", asked); err != nil {
			t.Fatal(err)
		}
	})
}
