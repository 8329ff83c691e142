package node_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/node"
)

func TestAwait_SharedWaitSurvivesOtherCancellations(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c := newCluster(t, nil)
		e, gate := c.heldUpLearner()
		c.write("k", "y")
		n := e.n.Load()
		p, err := n.ReadIndex(t.Context(), false)
		if err != nil {
			t.Fatal(err)
		}
		await := func() (<-chan error, context.CancelFunc) {
			ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
			ended := make(chan error, 1)
			go func() { ended <- n.Await(ctx, p) }()
			synctest.Wait()
			return ended, cancel
		}
		first, endFirst := await()
		second, endSecond := await()
		third, endThird := await()
		defer endThird()

		endSecond()
		if err := <-second; !errors.Is(err, context.Canceled) {
			t.Errorf("one who joined, and gave up: %v", err)
		}
		endFirst()
		if err := <-first; !errors.Is(err, context.Canceled) {
			t.Errorf("the first, who gave up: %v", err)
		}
		select {
		case err := <-third:
			t.Fatalf("the one who is left ends before the index is applied: %v", err)
		case <-time.After(time.Second):
		}
		gate.open()
		if err := <-third; err != nil {
			t.Errorf("the one who is left: %v", err)
		}
	})
}

// notedCommits is a transport that records whether a commit is injected without a leader ID.
type notedCommits struct {
	node.Transport
	ofNobody *atomic.Bool
}

func (n notedCommits) InjectCommit(leader string, term, index, indexTerm uint64) {
	if leader == "" {
		n.ofNobody.Store(true)
	}
	n.Transport.InjectCommit(leader, term, index, indexTerm)
}

// Raft would treat an injected commit as a message from a live leader, and abandon its campaign.
func TestAwait_InjectsNoCommitIntoCandidate(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c := newCluster(t, nil)
		var ofNobody atomic.Bool
		f := c.followers()[0]
		f.stop()
		f.wrapTransport = func(tr node.Transport) node.Transport { return notedCommits{tr, &ofNobody} }
		f.start()
		c.write("k", "x")
		c.awaitInSync()
		n := f.n.Load()
		var res command.Result
		eventually(t, "an entry is in the log here, and not known to be committed", func() bool {
			res, _ = n.Propose(t.Context(), &command.Put{Key: "k", Value: []byte("y")})
			return n.Raft().LastIndex() >= res.Entry && n.Raft().CommitIndex() < res.Entry
		})
		f.cutFrom(c.others(f)...)
		eventually(t, "it campaigns", func() bool { return n.Raft().State() == raft.Candidate })
		if n.AwaitWrite(t.Context(), res); ofNobody.Load() {
			t.Error("a commit was delivered in the name of no leader")
		}
	})
}
