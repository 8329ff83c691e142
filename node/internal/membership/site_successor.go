package membership

import (
	"slices"
	"sync"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// greetPeriod is how often GreetLostVoters tries each address, as a leader does for a missing member.
const greetPeriod = time.Second

// GreetLostVoters fences the voters of a lost cluster if they come back. They would call a promoted learner
// themselves, but they may not know the address of a successor. It returns when the node stops.
func (pe *Peers) GreetLostVoters() {
	retry.Every(pe.Ctx, greetPeriod, func() {
		if !pe.cluster.IsLeader() {
			return
		}
		var greetings sync.WaitGroup
		for _, f := range pe.state.Forks() {
			for _, addr := range f.Voters {
				if f.IsRecent(pe.Cfg.Clock.Wall()) && !slices.ContainsFunc(pe.state.Members(), func(m command.Member) bool { return m.RaftAddr == addr }) {
					greetings.Go(func() { _, _ = pe.transport.Identify(pe.Ctx, addr) }) // the handshake announces the epoch
				}
			}
		}
		greetings.Wait()
	})
}
