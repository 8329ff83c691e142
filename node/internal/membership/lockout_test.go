package membership

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-db/holdfast/internal/util/bytesutil"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/node/internal/core"
	"github.com/holdfast-db/holdfast/node/internal/coretest"
)

func TestLockoutLimits_DoesNotAskAClusterWithTLSToEnableIt(t *testing.T) {
	lo := Lockouts{Env: coretest.Env(core.Config{MayVote: func() error { return nil }})}
	for setting, want := range map[string]string{"": "not required yet", command.TLSMoving: "not required yet", command.TLSOptional: "enable TLS"} {
		if gaps, _ := lo.lockoutLimits(command.Lockout{}, nil, command.Cluster{}, setting); len(gaps) != 1 || !strings.Contains(gaps[0], want) {
			t.Errorf("with the setting %q: %q", setting, gaps)
		}
	}
}

func TestLockOut_RemovesTheMembersAndEdgesOfOneSite(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		manage(n, l)
		n.SetMember(coretest.Learner("l1", "east"))
		n.SetMember(coretest.Learner("l2", "west"))
		edge := command.EdgeRecord{ID: "e1-a", Name: "e1", Site: "east"}
		n.Apply(&command.SettingPut{Name: command.SettingsOfEdges + edge.Name, Value: bytesutil.MustJSON(edge)})
		coretest.Must(t, coretest.Err(l.Lockouts.LockOut(n.Ctx, command.LockoutRequest{Site: "east"})))
		coretest.Equal(t, "servers", serverIDs(l), []string{"n1", "n2", "n3", "l2"})
		coretest.Is(t, l.Peers.Check(command.Hello{ID: "l1"}), command.ErrRemoved)
		v, err := n.Store.View()
		coretest.Must(t, err)
		defer v.Close()
		stored, err := command.ReadEdge(v, edge.Name)
		coretest.Must(t, err)
		coretest.Is(t, stored.CheckRemoved(edge.ID), command.ErrRemoved)
	})
}

func TestLockOut_WritesNothingForAHarmfulOrMistypedRequest(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		manage(n, l, "n3")
		before := n.Raft.LastIndex()
		for problem, r := range map[string]command.LockoutRequest{
			"is the home site":          {Site: "home", Force: true},
			"not a majority":            {Node: "n2", Force: true},
			"no member or edge matches": {Site: "eats"},
		} {
			coretest.Says(t, coretest.Err(l.Lockouts.LockOut(n.Ctx, r)), problem)
		}
		coretest.Equal(t, "last index", n.Raft.LastIndex(), before)
	})
}

func TestJoinToken_ServesOneHostUntilItIsRevoked(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		manage(n, l)
		use := func(node, key string) error {
			return l.Lockouts.RecordJoinToken(n.Ctx, command.JoinTokenRecord{ID: "t", Site: "east", UsedBy: node, UsedKey: key})
		}
		coretest.Must(t, use("l1", "a"))
		coretest.Must(t, use("l1", "a"))
		coretest.Says(t, use("l1", "b"), "already used")
		coretest.Says(t, use("l2", "a"), "already used")
		coretest.Must(t, l.Lockouts.RevokeJoinToken(n.Ctx, "t"))
		coretest.Says(t, use("l1", "a"), "revoked")
	})
}

func TestJoinToken_RevocationOutlastsTheRecordsOfExpiredTokens(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		manage(n, l)
		expired := time.Now().Add(-2 * expiredTokenRetention)
		for _, r := range []command.JoinTokenRecord{{ID: "revoked", Expires: expired, Revoked: true}, {ID: "old", Expires: expired}, {ID: "new"}} {
			coretest.Must(t, l.Lockouts.RecordJoinToken(n.Ctx, r))
		}
		coretest.Says(t, l.Lockouts.RevokeJoinToken(n.Ctx, "old"), "no record")
		coretest.Says(t, l.Lockouts.RecordJoinToken(n.Ctx, command.JoinTokenRecord{ID: "revoked", UsedBy: "l1"}), "was revoked")
	})
}

func TestReadmit_CoversTheNamedLearnerForALimitedTime(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		manage(n, l)
		n.Cfg.OwnCA = true
		n.SetMember(coretest.Learner("l1", "east"))
		n.SetMember(coretest.Learner("l2", "east"))
		readmitted := func(id string) bool {
			ok, err := l.Lockouts.CheckReadmitted(n.Ctx, command.ExpiredNode{ID: id, Site: "east"})
			coretest.Must(t, err)
			return ok
		}
		coretest.Says(t, coretest.Err(l.Lockouts.Readmit(n.Ctx, command.ReadmissionRequest{Node: "n2"})), "is a voter")
		coretest.Must(t, coretest.Err(l.Lockouts.Readmit(n.Ctx, command.ReadmissionRequest{Node: "l1", TTL: "10m"})))
		coretest.Equal(t, "l1", readmitted("l1"), true)
		coretest.Equal(t, "l2", readmitted("l2"), false)
		synctest.Sleep(10 * time.Minute)
		coretest.Equal(t, "l1 after the TTL", readmitted("l1"), false)
	})
}
