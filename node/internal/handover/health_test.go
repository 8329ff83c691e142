package handover

import (
	"testing"

	"github.com/holdfast-db/holdfast/internal/peerproto"
	"github.com/holdfast-db/holdfast/node/internal/coretest"
)

func TestLeaderHealth_ToleratesNoFailureIfTheFollowersCannotReachEachOther(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		assess(n, l, "n1", "n2", "n3")
		n.Transport.Probes.Set([]peerproto.LinkProbe{{From: "n2", To: "n3", State: peerproto.LinkUnreachable}})
		h, err := l.Health.LeaderHealth()
		coretest.Must(t, err)
		coretest.Equal(t, "failure tolerance", h.FailureTolerance, 0)
		coretest.Equal(t, "eligible voters", l.Handover.EligibleVoters(), nil)
	})
}
