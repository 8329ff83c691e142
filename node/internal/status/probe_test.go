package status

import (
	"context"
	"errors"
	"slices"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/node/internal/core"
	"github.com/holdfast-db/holdfast/node/internal/coretest"
	"github.com/holdfast-db/holdfast/node/internal/request"
)

// olderLeader stands in for a leader that does not support MethodCompactProbe, and for the parts of
// a member that describe that leader.
type olderLeader struct {
	*request.Reader
	core.RaftState
	called []uint8
}

func (l *olderLeader) LeaderWithID() (raft.ServerAddress, raft.ServerID) { return "n1", "n1" }

func (l *olderLeader) RemoteIndex(_ context.Context, method uint8, _ []byte) (request.ReadIndex, []byte, error) {
	if l.called = append(l.called, method); method != core.MethodProbe {
		return request.ReadIndex{}, nil, command.DecodeError(command.EncodeError(errors.New("unsupported method")))
	}
	return request.ReadIndex{Index: 7}, nil, nil
}

// oneMember is a state that lists one member.
type oneMember struct {
	core.State
	record command.Member
}

func (s oneMember) Members() []command.Member { return []command.Member{s.record} }

func TestProber_SendsJSONToOlderOrNearbyLeader(t *testing.T) {
	for name, c := range map[string]struct {
		leader command.Member
		want   []uint8
	}{
		"older":      {command.Member{ID: "n1", Site: "home", Level: command.LevelEdges - 1}, []uint8{core.MethodProbe}},
		"downgraded": {command.Member{ID: "n1", Site: "home", Level: command.LevelEdges}, []uint8{core.MethodCompactProbe, core.MethodProbe}},
		"same site":  {command.Member{ID: "n1", Site: "east", Level: command.LevelEdges}, []uint8{core.MethodProbe}},
	} {
		l := &olderLeader{}
		pb := Prober{Env: coretest.Env(core.Config{Self: command.Member{Site: "east"}}), cluster: &coretest.Layer(coretest.Env(core.Config{}), core.Parts{State: oneMember{record: c.leader}}, l).Cluster, reads: l}
		if p, _, err := pb.send(t.Context(), core.Report{}); err != nil || p.Index != 7 || !slices.Equal(l.called, c.want) {
			t.Errorf("%s: got index %d and %v from the methods %v, want 7 from %v", name, p.Index, err, l.called, c.want)
		}
	}
}
