package node_test

import (
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/node"
)

// silence is a transport that blocks replication to one member, as if that member did not respond.
// Heartbeats and all other traffic still pass.
type silence struct {
	node.Transport
	to    atomic.Pointer[member]
	ended chan struct{}
}

func (s *silence) with(id raft.ServerID) bool {
	m := s.to.Load()
	return m != nil && m.id.ID == string(id)
}

func (s *silence) AppendEntriesPipeline(id raft.ServerID, addr raft.ServerAddress) (raft.AppendPipeline, error) {
	if s.with(id) {
		return nil, raft.ErrPipelineReplicationNotSupported
	}
	return s.Transport.AppendEntriesPipeline(id, addr)
}

func (s *silence) AppendEntries(id raft.ServerID, addr raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	if heartbeat := args.PrevLogEntry == 0 && len(args.Entries) == 0; s.with(id) && !heartbeat {
		<-s.ended
	}
	return s.Transport.AppendEntries(id, addr, args, resp)
}

// A voter may stop responding just when it should take over, so that the transfer is attempted
// repeatedly. Writes must still succeed afterwards, whichever voter leads.
func TestTransferLeader_WritesContinueAfterTargetStopsResponding(t *testing.T) {
	simulated(t, func(t *testing.T) {
		silences := map[*member]*silence{}
		c := newClusterOf(t, func(cfg *node.Config) { cfg.Heartbeat = 300 * time.Millisecond }, func(m *member) {
			m.wrapTransport = func(tr node.Transport) node.Transport {
				silences[m] = &silence{Transport: tr, ended: make(chan struct{})}
				return silences[m]
			}
		})
		leader := c.leader()
		target := c.followersOf(leader)[0]
		c.healthy(leader)
		end := sync.OnceFunc(func() {
			for _, s := range silences {
				s.to.Store(nil)
				close(s.ended)
			}
		})
		defer end()
		for m, s := range silences { // block replication from any voter that may lead
			s.to.Store(target)
			m.tr.CloseStreamsTo(target.id.ID)
		}
		leader.mustPut("while", "it is silent") // the target does not get this entry
		if err := leader.n.Load().TransferLeader(c.timeoutContext(), target.name); !errors.Is(err, command.ErrNoTarget) {
			t.Errorf("a silent voter took over: %v", err)
		}
		began := time.Now()
		leader.mustPut("after", "1")
		if took := time.Since(began); took > testTimeout/4 {
			t.Errorf("a write took %v", took)
		}
		end()
		c.awaitInSync()
	})
}
