package node_test

import (
	"context"
	"fmt"
	"io"
	"net"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/iotest"

	"github.com/holdfast-db/holdfast/internal/testutil/long"
	"github.com/holdfast-db/holdfast/node"
)

// brokenTransfers fails a number of state transfers, each after the given number of bytes.
type brokenTransfers struct {
	node.Transport
	left  *atomic.Int64
	bytes int64
}

func (b brokenTransfers) FetchTransfer(ctx context.Context, to string, req []byte) (io.ReadCloser, error) {
	r, err := b.Transport.FetchTransfer(ctx, to, req)
	if err != nil || b.left.Add(-1) < 0 {
		return r, err
	}
	if b.bytes == 0 {
		r.Close()
		return nil, &net.OpError{Op: "dial", Err: syscall.ECONNREFUSED}
	}
	return struct {
		io.Reader
		io.Closer
	}{io.MultiReader(io.LimitReader(r, b.bytes), iotest.ErrReader(&net.OpError{Op: "read", Err: syscall.ECONNRESET})), r}, nil
}

func TestRepair_DoesNotUseFullTransferBecauseOfBrokenLink(t *testing.T) {
	long.Skip(t)
	for _, bytes := range []int64{0, 10} {
		t.Run(fmt.Sprint(bytes, " bytes"), func(t *testing.T) {
			simulated(t, func(t *testing.T) {
				c, states, _ := corruptibleCluster(t, false)
				c.write("a", "1")
				m := c.followers()[0]
				m.stop()
				var left atomic.Int64
				m.wrapTransport = func(tr node.Transport) node.Transport { return brokenTransfers{tr, &left, bytes} }
				m.start()
				c.awaitInSync()
				states[m].swapped = func() { t.Errorf("a link that breaks after %d bytes has caused a full transfer", bytes) }
				left.Store(7)
				states[m].corrupt()
				eventually(t, "it is repaired", func() bool { return !states[m].bad.Load() })
			})
		})
	}
}
