package replica

import (
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-db/holdfast/node/internal/core"
	"github.com/holdfast-db/holdfast/node/internal/coretest"
)

func TestBackfill_LeavesTheLinkToTheLogWhileTheNodeIsBehind(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		l.Availability.RecordProbe(time.Now(), n.Raft.LastIndex()+1, "", nil)
		synctest.Sleep(2 * core.TrailingLimit)
		stream := yieldingReader{io.NopCloser(strings.NewReader("history")), t.Context(), l.Availability.Results}
		done := coretest.Go(func() error { return coretest.Err(io.ReadAll(stream)) })
		coretest.Equal(t, "streams read while behind", len(done), 0)
		n.Put("k", "v")
		coretest.Must(t, <-done)
	}, coretest.AsLearner)
}
