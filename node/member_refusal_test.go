package node_test

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/peerproto"
	"github.com/holdfast-db/holdfast/node"
	"github.com/holdfast-db/holdfast/transport"
)

// uncheckedTransport sends CallAddr requests through another member's transport, which the peers
// accept. It imitates the unchecked connections that node.Preflight leaves open.
type uncheckedTransport struct {
	node.Transport
	welcome node.Transport
}

func (u uncheckedTransport) CallAddr(ctx context.Context, addr string, method uint8, req []byte) ([]byte, error) {
	return u.welcome.CallAddr(ctx, addr, method, req)
}

// Announce fails as it does with a learner's certificate.
func (uncheckedTransport) Announce(context.Context, string) error { return command.ErrWrongCertificate }

func TestJoin_LearnerLearnsOfRevertDespiteUncheckedConnections(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c := newCluster(t, nil)
		e1, w1 := c.add("e1", "east", command.RoleLearner), c.add("w1", "west", command.RoleLearner)
		c.awaitInSync()
		e1.stop()
		old := command.Hello{ID: e1.id.ID, Name: e1.name, RaftAddr: e1.addr, Starts: 1, Incarnation: "of an older copy"}
		if err := c.leader().n.Load().Check(old); err == nil {
			t.Fatal("the leader has not noticed it")
		}
		e1.wrapTransport = func(tr node.Transport) node.Transport { return uncheckedTransport{tr, w1.tr} }
		e1.start()
		e1.endsOutdated(command.ErrWentBack)
	})
}

// rejectedTransport is the transport of a member that has been removed and does not know it yet.
// Its calls are rejected once removed is set.
type rejectedTransport struct {
	node.Transport
	removed *atomic.Bool
}

func (u rejectedTransport) Call(ctx context.Context, to string, method uint8, req []byte) ([]byte, error) {
	if u.removed.Load() {
		return nil, &transport.RefusedError{Peer: to, ByPeer: true, Err: command.ErrRemoved}
	}
	return u.Transport.Call(ctx, to, method, req)
}

func TestJoin_ForwardingMemberHidesItsOwnRejection(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c := newCluster(t, nil)
		e1, between := c.add("e1", "east", command.RoleLearner), c.followers()[0]
		var removed atomic.Bool
		between.stop()
		between.wrapTransport = func(tr node.Transport) node.Transport { return rejectedTransport{tr, &removed} }
		between.start()
		between.awaitCaughtUp()
		removed.Store(true)
		cfg := e1.cfg
		cfg.Join = []string{between.addr}
		if err := node.Preflight(t.Context(), cfg, e1.disk.Identity().ClusterID, e1.tr); err != nil {
			t.Errorf("e1 may not start: %v", err)
		}
	})
}

// learnerCertificateTransport rejects join requests, as the leader does if a node with a learner's
// certificate asks to become a voter.
type learnerCertificateTransport struct{ node.Transport }

func (l learnerCertificateTransport) Call(ctx context.Context, to string, method uint8, req []byte) ([]byte, error) {
	if method == peerproto.MethodJoin {
		return nil, command.ErrWrongCertificate
	}
	return l.Transport.Call(ctx, to, method, req)
}

func (learnerCertificateTransport) CallAddr(context.Context, string, uint8, []byte) ([]byte, error) {
	return nil, command.ErrWrongCertificate
}

// lastWarning is a logger that keeps the message of the last warning about a certificate.
type lastWarning struct {
	hclog.Logger
	message atomic.Value
}

func (l *lastWarning) Warn(message string, _ ...any) {
	if strings.Contains(message, "certificate") {
		l.message.Store(message)
	}
}

func TestJoin_WarnsVoterWithLearnerCertificate(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c := newCluster(t, nil)
		m := c.add("n4", "home", command.RoleLearner)
		c.awaitInSync()
		m.stop()
		log := &lastWarning{Logger: hclog.NewNullLogger()}
		m.edit = func(cfg *node.Config) {
			cfg.Self.Role, cfg.Log = command.RoleVoter, log
			cfg.MayVote = func() error { return command.ErrLearnersCertificate(m.name) }
		}
		m.wrapTransport = func(tr node.Transport) node.Transport { return learnerCertificateTransport{tr} }
		m.start()
		eventually(t, "the node warns about its certificate", func() bool { return log.message.Load() != nil })
		if got := log.message.Load().(string); !strings.Contains(got, "--tls-secret-file") {
			t.Errorf("the warning has no remedy: %s", got)
		}
	})
}
