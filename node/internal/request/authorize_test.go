package request

import (
	"errors"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/node/internal/core"
	"github.com/holdfast-db/holdfast/node/internal/coretest"
)

// A follower, or a leader that has not applied its term's first entry, may have outdated policies.
func TestAuthorizer_DecidesOnlyOnAnEstablishedLeader(t *testing.T) {
	for name, cluster := range map[string]*core.ClusterView{
		"follower":   coretest.Cluster(raft.Follower, 1),
		"new leader": coretest.Cluster(raft.Leader, 0),
	} {
		az := Authorizer{cluster: cluster}
		if _, err := az.authorize(t.Context(), command.Hello{}, command.Forwarded{}); !errors.Is(err, command.ErrNotLeader) {
			t.Errorf("%s: %v, want ErrNotLeader", name, err)
		}
	}
}
