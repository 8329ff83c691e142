package harness

import (
	"slices"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/cluster-tests/fault"
)

// StartInThreeDataCentres starts three voters with the given round-trip time between any two. The learner e1 is halfway between them.
func StartInThreeDataCentres(t testing.TB, roundTrip time.Duration, opts ...Option) *Cluster {
	t.Helper()
	specs := AndLearner(Voters)
	placed := slices.Clone(specs)
	for i := range Voters {
		placed[i].Site = placed[i].Name
	}
	l := NewLab(t, placed)
	for _, v := range Voters {
		l.Join("east", v.Name, roundTrip/2, 0)
	}
	return StartCluster(t, specs, append(opts, InLab(l))...)
}

// LoseDataCentre drops all packets between n and the other nodes of the lab, until the result is called.
func (c *Cluster) LoseDataCentre(n *Node) (restore func()) {
	c.T.Helper()
	var pairs []fault.Pair
	for _, other := range c.Others(n) {
		pairs = append(pairs, fault.Pair{From: n.Name, To: other.Name}, fault.Pair{From: other.Name, To: n.Name})
	}
	c.Must(c.Lab.Block(pairs))
	return func() { c.Must(c.Lab.Block(nil)) }
}
