package request

import (
	"context"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/node/internal/coretest"
)

func TestReader_TellsRaftOfACommitOnceTheLogHasTheEntry(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		n.Follow("n2")
		p := ReadIndex{Index: n.Raft.LastIndex() + 1, LeaderTerm: 2, Leader: "n2"}
		ctx, cancel := context.WithCancel(t.Context())
		first := coretest.Go(func() error { return l.Reads.Await(ctx, p) })
		second := coretest.Go(func() error { return l.Reads.Await(t.Context(), p) })
		cancel() // the second read must take over
		coretest.Is(t, <-first, context.Canceled)
		coretest.Equal(t, "commits without the entry", n.Transport.Did("InjectCommit"), nil)
		n.Raft.Uncommitted.Set(1)
		coretest.Advance(time.Second)
		coretest.Equal(t, "commits", n.Transport.Did("InjectCommit"), []string{"n2"})
		n.Put("k", "v")
		coretest.Must(t, <-second)
	})
}
