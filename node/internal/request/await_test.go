package request

import (
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/node/internal/coretest"
)

func TestAwaitWrite_DelaysTheWritersOfALaggingNodeOnlyOnce(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		n.Follow("n2")
		delay := func() time.Duration {
			began := time.Now()
			coretest.Equal(t, "visible", l.Writes.AwaitWrite(t.Context(), command.Result{Revision: 100, Entry: n.Raft.LastIndex() + 1, Term: 2}), false)
			return time.Since(began).Round(time.Second)
		}
		coretest.Equal(t, "first delay", delay(), WriteWait)
		coretest.Equal(t, "second delay", delay(), 0)
		n.Put("k", "v")
		coretest.Equal(t, "delay after catching up", delay(), WriteWait)
	})
}
