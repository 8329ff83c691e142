package lostwrites

import (
	"encoding/hex"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/peerproto"
	"github.com/holdfast-db/holdfast/node/internal/core"
	"github.com/holdfast-db/holdfast/node/internal/coretest"
)

// leadAlone removes the other voters, so that the leader can confirm its own leadership.
func leadAlone(n *coretest.Node) {
	n.Raft.RemoveServer("n2", 0, 0)
	n.Raft.RemoveServer("n3", 0, 0)
}

// report presents a witness to a leader without other voters.
func report(t *testing.T, n *coretest.Node, l *Layer, w command.Witness) {
	t.Helper()
	leadAlone(n)
	coretest.Must(t, l.LostWrites.ReportWitness(n.Ctx, w))
}

func TestDetector_JumpsOncePastALostRevision(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		w := command.Witness{Name: "l1", Revision: 5 * command.MinJump}
		report(t, n, l, w)
		jump := n.Store.LastJump()
		coretest.Equal(t, "passed the witness", jump > w.Revision, true)
		report(t, n, l, w)
		coretest.Equal(t, "jump after a repeated report", n.Store.LastJump(), jump)
	})
}

func TestDetector_ComparesTheLineageOfAKnownRevision(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		revision := n.Put("k", "v")
		lineage, err := n.Store.LineageAt(revision)
		coretest.Must(t, err)
		report(t, n, l, command.Witness{Revision: revision, Lineage: hex.EncodeToString(lineage[:])})
		coretest.Equal(t, "jump for the same lineage", n.Store.LastJump(), 0)
		lineage[0]++
		report(t, n, l, command.Witness{Revision: revision, Lineage: hex.EncodeToString(lineage[:])})
		coretest.Equal(t, "jumped for another lineage", n.Store.LastJump() > 0, true)
	})
}

func TestDetector_IgnoresAWitnessOfALaterEpoch(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		report(t, n, l, command.Witness{Epoch: 2, Revision: 1000})
		coretest.Equal(t, "jump", n.Store.LastJump(), 0)
	})
}

func TestDetector_DoesNotJumpWithoutConfirmedLeadership(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		coretest.Is(t, l.LostWrites.ReportWitness(n.Ctx, command.Witness{Revision: 1000}), command.ErrNoLeader)
		coretest.Equal(t, "jump", n.Store.LastJump(), 0)
	})
}

func TestDetector_LimitsTheJumpsForAnImplausibleWitness(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		w := command.Witness{Name: "e1", Site: "shop", Revision: maxEdgeRevision + 1}
		for range maxJumps + 2 {
			report(t, n, l, w)
		}
		coretest.Equal(t, "limited jumps", n.Store.Revision()/maxWitnessLead, maxJumps)
		coretest.Equal(t, "revision left to the operator", lockPause(t, l).Unreached, w.Revision)
	})
}

func TestDetector_PassesACompetingHomeSiteOnlyOnce(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		leadAlone(n)
		competitor := command.Rival{Node: "r1", Revision: 1000, Promoted: time.Now()}
		n.Transport.Competitor.Set(competitor)
		n.Spawn(l.LostWrites.WatchCompetingHomes)
		synctest.Sleep(2 * time.Second)
		jump := n.Store.LastJump()
		coretest.Equal(t, "passed the competing home site", jump > competitor.Revision, true)
		competitor.Revision = 2 * jump
		n.Transport.Competitor.Set(competitor)
		synctest.Sleep(2 * time.Second)
		coretest.Equal(t, "jump after that of the competing home site", n.Store.LastJump(), jump)
	})
}

func TestDetector_DelaysLocksUntilEveryLearnerHasReported(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		n.SetMember(coretest.Learner("l1", "east"))
		coretest.Equal(t, "may grant", l.LostWrites.hearWitnesses(n.Ctx), false)
		n.Report("l1")
		coretest.Equal(t, "may grant after the report", l.LostWrites.hearWitnesses(n.Ctx), true)
	})
}

func TestDetector_DoesNotDelayLocksAfterAnOrdinaryFailover(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		n.SetMember(coretest.Learner("l1", "east"))
		n.Transport.Respond(peerproto.MethodPing, core.Pong{WitnessWaitOver: true})
		coretest.Equal(t, "may grant", l.LostWrites.hearWitnesses(n.Ctx), true)
	})
}
