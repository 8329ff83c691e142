package membership

import (
	"bytes"
	"context"
	"slices"
	"testing"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/nodestatus"
	"github.com/holdfast-db/holdfast/internal/peerproto"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
	"github.com/holdfast-db/holdfast/node/internal/core"
	"github.com/holdfast-db/holdfast/node/internal/coretest"
)

// localHealth stands in for autopilot's assessment.
type localHealth struct{ l *Layer }

func (h localHealth) LeaderHealth() (nodestatus.Health, error) { return h.l.Health.LocalHealth() }

// manage prepares the leader to change the members. All of them respond, except for those that are down.
func manage(n *coretest.Node, l *Layer, down ...string) {
	l.Roster.raft, l.Roster.health, l.Lockouts.health = n.Raft, localHealth{l}, localHealth{l}
	n.Transport.Handle(peerproto.MethodTerm, func(_ context.Context, to string, _ []byte) ([]byte, error) {
		if slices.Contains(down, to) {
			return nil, coretest.ErrUnreachable
		}
		return append(bytes.TrimSuffix(l.Reads.AnswerTerm(), []byte(n.ID)), to...), nil // it ends with the ID of its sender
	})
}

func requestJoin(n *coretest.Node, l *Layer, m command.Member) error {
	return coretest.Err(l.Roster.handleJoin(n.Ctx, join{Member: m, Datacenter: n.Cfg.Datacenter, Incarnation: "new"}))
}

func serverIDs(l *Layer) (ids []string) {
	for _, s := range l.Cluster.Servers() {
		ids = append(ids, string(s.ID))
	}
	return ids
}

func TestJoin_AddsAVoterWithoutItsVote(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		manage(n, l)
		coretest.Must(t, requestJoin(n, l, coretest.Voter("n4")))
		coretest.Equal(t, "servers", serverIDs(l), []string{"n1", "n2", "n3", "n4"})
		coretest.Equal(t, "n4 votes", l.Cluster.IsVoter("n4"), false)
	})
}

func TestJoin_DryRunWritesNothing(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		manage(n, l)
		before := n.Raft.LastIndex()
		coretest.Must(t, coretest.Err(l.Roster.handleJoin(n.Ctx, join{Member: coretest.Voter("n4"), Datacenter: "dc1", Check: true})))
		coretest.Equal(t, "last index", n.Raft.LastIndex(), before)
	})
}

func TestJoin_RejectsMisconfiguredNodes(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		remote, old := coretest.Voter("n4"), coretest.Voter("n4")
		remote.Site = "east"
		old.Level--
		coretest.Is(t, requestJoin(n, l, remote), command.ErrNotHome)
		coretest.Is(t, requestJoin(n, l, old), command.ErrCommandLevel)
		coretest.Is(t, coretest.Err(l.Roster.handleJoin(n.Ctx, join{Member: coretest.Voter("n4"), Datacenter: "dc2"})), command.ErrWrongCluster)
	})
}

func TestJoin_ReplacesOnlyADeadMemberOfTheSameName(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		manage(n, l, "n3")
		successor := coretest.Voter("n3")
		successor.ID = "n3-b"
		n.Transport.Respond(peerproto.MethodPing, core.Pong{ID: "n3", Incarnation: "old"})
		coretest.Is(t, requestJoin(n, l, successor), command.ErrNameInUse)
		n.Transport.Respond(peerproto.MethodPing, coretest.ErrUnreachable)
		coretest.Must(t, requestJoin(n, l, successor))
		coretest.Equal(t, "servers", serverIDs(l), []string{"n1", "n2", "n3-b"})
		coretest.Is(t, requestJoin(n, l, coretest.Voter("n3")), command.ErrRemoved)
	})
}

func TestJoin_LimitsALearnersCertificateToItsOwnRecord(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		manage(n, l)
		ask := func(m command.Member) error {
			from := command.Hello{ID: "l1", Name: "l1", Site: "home", MayOnlyLearn: true}
			return coretest.Err(l.Roster.AnswerJoin(n.Ctx, from, bytesutil.MustJSON(join{Member: m, Datacenter: "dc1"})))
		}
		coretest.Is(t, ask(coretest.Voter("l1")), command.ErrWrongCertificate)
		coretest.Is(t, ask(coretest.Learner("l2", "home")), command.ErrWrongCertificate)
		coretest.Is(t, ask(coretest.Learner("l1", "east")), command.ErrWrongCertificate)
		coretest.Must(t, ask(coretest.Learner("l1", "home")))
	})
}

func TestJoin_LeaderDoesNotTakeItsOwnRequestForAClone(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		manage(n, l)
		own := joinRequest(&n.Cfg, true)
		own.Member.RaftAddr = "moved.test:8300"
		coretest.Equal(t, "fatal", permanent(coretest.Err(l.Roster.handleJoin(n.Ctx, own))), false)
		coretest.Is(t, requestJoin(n, l, own.Member), command.ErrNameInUse) // from another process
	})
}
