package node_test

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/internal/peerproto"
	"github.com/holdfast-db/holdfast/node"
)

// askedVoters is a transport that counts MethodTerm requests, and never returns a response from the
// voters in silent.
type askedVoters struct {
	node.Transport
	asked  *atomic.Int64
	silent *sync.Map
}

func (a askedVoters) Ask(ctx context.Context, to string, method uint8, req []byte) ([]byte, error) {
	if method == peerproto.MethodTerm {
		a.asked.Add(1)
		if _, silent := a.silent.Load(to); silent {
			<-ctx.Done()
			return nil, ctx.Err()
		}
	}
	return a.Transport.Ask(ctx, to, method, req)
}

func TestReadIndex_AsksOnlyAMajorityAndHedgesSilentVoters(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c := &cluster{t: t, members: map[string]*member{}}
		voters := c.firstVoters()
		var asked atomic.Int64
		var silent sync.Map
		for _, m := range voters {
			m.wrapTransport = func(tr node.Transport) node.Transport { return askedVoters{tr, &asked, &silent} }
			m.start()
		}
		for _, m := range voters {
			m.waitJoined()
			eventually(t, "the cluster is formed at "+m.name, func() bool { return m.disk.Identity().Epoch > 0 })
		}
		c.awaitInSync()
		leader, followers := c.leader().n.Load(), c.followers()
		read := func() error {
			ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
			defer cancel()
			_, err := leader.ReadIndex(ctx)
			return err
		}
		asked.Store(0)
		for i := range 200 {
			if i%50 == 49 {
				silent.Clear()
				silent.Store(followers[i/50%2].id.ID, true)
			}
			if err := read(); err != nil {
				t.Fatalf("read %d: %v", i, err)
			}
		}
		if n := asked.Load(); n < 200 || n > 260 {
			t.Errorf("200 rounds have asked %d times", n)
		}
		silent.Store(followers[0].id.ID, true)
		if read() == nil {
			t.Error("a read was answered that no voter has confirmed")
		}
	})
}
