package transport

import (
	"testing"
	"testing/synctest"

	"github.com/hashicorp/raft"
)

func TestAnnounceCommit_CoversOnlySentEntriesOfItsTerm(t *testing.T) {
	simulated(t, func(t *testing.T) {
		n1, n2, _ := pair(t, nil)
		commits := make(chan uint64, 10)
		consume(n2, func(rpc raft.RPC) {
			if req := rpc.Command.(*raft.AppendEntriesRequest); len(req.Entries) == 0 {
				commits <- req.LeaderCommitIndex
			}
			acknowledge(rpc)
		})
		expect := func(want uint64) {
			t.Helper()
			if got := soon(t, "a commit notice", commits); got != want {
				t.Fatalf("announced %d, want %d", got, want)
			}
		}
		if err := n1.AppendEntries("n2", "n2", replication("n1", 2, 5, nil, nil), &raft.AppendEntriesResponse{}); err != nil {
			t.Fatal(err)
		}
		n1.AnnounceCommit(6, 3) // another leader's entry
		p, err := n1.AppendEntriesPipeline("n2", "n2")
		if err != nil {
			t.Fatal(err)
		}
		defer p.Close()
		synctest.Wait()
		n1.AnnounceCommit(5, 2)
		expect(5)
		n1.AnnounceCommit(7, 2)
		expect(6)
		if _, err := p.AppendEntries(replication("n1", 2, 7, nil), &raft.AppendEntriesResponse{}); err != nil {
			t.Fatal(err)
		}
		expect(7)
		if got := soon(t, "the response", p.Consumer()).Response().LastLog; got != 7 {
			t.Errorf("the response is for entry %d, want 7", got)
		}
	})
}
