package node_test

import (
	"context"
	"sync/atomic"
	"testing"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/node"
	"github.com/holdfast-db/holdfast/transport"
)

// unjudged makes calls by address over connections that the others have nothing against, like those of node.Preflight.
type unjudged struct {
	node.Transport
	welcome node.Transport
}

func (u unjudged) CallAddr(ctx context.Context, addr string, method uint8, req []byte) ([]byte, error) {
	return u.welcome.CallAddr(ctx, addr, method, req)
}

// Announce fails as it does with a learner's certificate.
func (unjudged) Announce(context.Context, string) error { return command.ErrWrongCertificate }

func TestALearnerHearsThatItsDiskWentBackOverConnectionsOfBefore(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c := newCluster(t, nil)
		e1, w1 := c.add("e1", "east", command.RoleLearner), c.add("w1", "west", command.RoleLearner)
		c.level()
		e1.stop()
		old := command.Hello{ID: e1.id.ID, Name: e1.name, Starts: 1, Incarnation: "of an older copy"}
		if err := c.leader().n.Load().Check(old); err == nil {
			t.Fatal("the leader has not noticed it")
		}
		e1.wrapTransport = func(tr node.Transport) node.Transport { return unjudged{tr, w1.tr} }
		e1.start()
		e1.endsOutdated(command.ErrWentBack)
	})
}

// unwelcome is the transport of a member that was removed and does not know it yet.
type unwelcome struct {
	node.Transport
	removed *atomic.Bool
}

func (u unwelcome) Call(ctx context.Context, to string, method uint8, req []byte) ([]byte, error) {
	if u.removed.Load() {
		return nil, &transport.RefusedError{Peer: to, ByPeer: true, Err: command.ErrRemoved}
	}
	return u.Transport.Call(ctx, to, method, req)
}

func TestAMemberDoesNotPassItsOwnRefusalOn(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c := newCluster(t, nil)
		e1, between := c.add("e1", "east", command.RoleLearner), c.followers()[0]
		var removed atomic.Bool
		between.stop()
		between.wrapTransport = func(tr node.Transport) node.Transport { return unwelcome{tr, &removed} }
		between.start()
		between.awaitLevel()
		removed.Store(true)
		cfg := e1.cfg
		cfg.Join = []string{between.addr}
		if err := node.Preflight(t.Context(), cfg, e1.disk.Identity().ClusterID, e1.tr); err != nil {
			t.Errorf("e1 may not start: %v", err)
		}
	})
}
