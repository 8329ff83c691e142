package membership

import (
	"context"
	"encoding/json"
	"slices"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/peerproto"
	"github.com/holdfast-db/holdfast/node/internal/coretest"
)

func TestJoiner_EmptyVoterJoinsTheLeaderThatCallsIt(t *testing.T) {
	const leader = "n9.test:8300"
	silent := []string{"a:8300", "b:8300", "c:8300", "d:8300", "e:8300"}
	for name, c := range map[string]struct {
		join         []string
		want         string
		votes, joins bool
	}{
		"removed hosts":             {silent, "n1-old", true, true},
		"a call for another name":   {silent, "n2-old", true, false},
		"a call from a non-voter":   {silent, "n1-old", false, false},
		"no --join":                 {nil, "n1-old", true, false},
		"another cluster at --join": {[]string{"formed:8300"}, "n1-old", true, false},
	} {
		coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
			n.ID, n.Cfg.Join = "n1-new", c.join
			coretest.Must(t, n.Identity.SetCluster("", 0))
			n.Transport.Handle(peerproto.MethodHello, func(ctx context.Context, to string, _ []byte) ([]byte, error) {
				if !slices.Contains(silent, to) {
					return json.Marshal(Candidate{Member: coretest.Voter("x1"), ClusterID: "other"})
				}
				<-ctx.Done()
				return nil, ctx.Err()
			})
			n.Transport.Handle(peerproto.MethodJoin, func(ctx context.Context, to string, _ []byte) ([]byte, error) {
				if to != leader || ctx.Err() != nil {
					return nil, command.ErrNoLeader
				}
				return json.Marshal(joined{ClusterID: coretest.ClusterID, Epoch: 1})
			})
			l.Joiner.Mistaken(command.Hello{ClusterID: coretest.ClusterID, RaftAddr: leader, Leads: true}, c.want, c.votes)
			ctx, cancel := context.WithTimeout(n.Ctx, 7*time.Second)
			defer cancel()
			_ = l.Joiner.discover(ctx)
			cluster, _ := n.Identity.Cluster()
			coretest.Equal(t, name, cluster == coretest.ClusterID, c.joins)
		})
	}
}
