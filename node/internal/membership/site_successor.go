package membership

import (
	"slices"
	"sync"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// fencePeriod is how often FenceLostVoters tries each address, as a leader does for a missing member.
const fencePeriod = time.Second

// FenceLostVoters fences the voters of a lost cluster if they come back. They would call a promoted learner
// themselves, but they may not know the address of a successor. It returns when the node stops.
func (pe *Peers) FenceLostVoters() {
	retry.Every(pe.Ctx, fencePeriod, func() {
		if !pe.cluster.IsLeader() {
			return
		}
		var handshakes sync.WaitGroup
		for _, f := range pe.state.Forks() {
			for _, addr := range f.Voters {
				if f.IsRecent(pe.Cfg.Clock.Wall()) && !slices.ContainsFunc(pe.state.Members(), func(m command.Member) bool { return m.RaftAddr == addr }) {
					handshakes.Go(func() { _, _ = pe.transport.Identify(pe.Ctx, addr) }) // the handshake announces the epoch
				}
			}
		}
		handshakes.Wait()
	})
}
