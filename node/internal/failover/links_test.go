package failover

import (
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-db/holdfast/node/internal/core"
	"github.com/holdfast-db/holdfast/node/internal/coretest"
)

// probedLinks records the links that the transport is told to probe.
type probedLinks struct {
	core.MonitoredCaller
	ids coretest.Value[[]string]
}

func (p *probedLinks) MonitorLinks(voters, others []string, _ time.Duration) {
	p.ids.Set(slices.Concat(voters, others))
}

func watchLinks(n *coretest.Node, l *Layer) *probedLinks {
	p := &probedLinks{MonitoredCaller: n.Transport}
	l.LinkWatcher.transport = p
	n.Spawn(l.LinkWatcher.Run)
	synctest.Sleep(0)
	return p
}

func TestLinkWatcher_VoterProbesOtherVotersUntilItFails(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		n.SetMember(coretest.Learner("l1", "east"))
		p := watchLinks(n, l)
		coretest.Equal(t, "probed", p.ids.Get(), []string{"n2", "n3"})
		n.Fail(errors.New("no disk"), false)
		synctest.Sleep(time.Second)
		coretest.Equal(t, "probed after the failure", p.ids.Get(), nil)
	})
}

func TestLinkWatcher_LearnerProbesTheLeaderOnlyWhileRequestsFail(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		l.Availability.RecordProbe(time.Now(), 0, "", nil)
		p := watchLinks(n, l)
		coretest.Equal(t, "probed while healthy", p.ids.Get(), nil)
		for range 3 {
			l.Availability.RecordProbe(time.Now(), 0, "", coretest.ErrUnreachable)
			synctest.Sleep(time.Second)
		}
		coretest.Equal(t, "probed", p.ids.Get(), []string{"n2"})
	}, coretest.AsLearner)
}
