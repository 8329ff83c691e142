package node

import (
	"context"
	"errors"
	"slices"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/command"
)

// olderLeader stands in for a leader that does not support methodCompactProbe, and for the parts of
// a member that describe that leader.
type olderLeader struct {
	*reader
	raftState
	called []uint8
}

func (l *olderLeader) LeaderWithID() (raft.ServerAddress, raft.ServerID) { return "n1", "n1" }

func (l *olderLeader) remoteIndex(_ context.Context, method uint8, _ []byte) (ReadIndex, []byte, error) {
	if l.called = append(l.called, method); method != methodProbe {
		return ReadIndex{}, nil, command.DecodeError(command.EncodeError(errors.New("unsupported method")))
	}
	return ReadIndex{Index: 7}, nil, nil
}

// oneMember is a state that lists one member.
type oneMember struct {
	State
	record command.Member
}

func (s oneMember) Members() []command.Member { return []command.Member{s.record} }

func TestProber_SendsJSONToOlderOrNearbyLeader(t *testing.T) {
	for name, c := range map[string]struct {
		leader command.Member
		want   []uint8
	}{
		"older":      {command.Member{ID: "n1", Site: "home", Level: command.LevelEdges - 1}, []uint8{methodProbe}},
		"downgraded": {command.Member{ID: "n1", Site: "home", Level: command.LevelEdges}, []uint8{methodCompactProbe, methodProbe}},
		"same site":  {command.Member{ID: "n1", Site: "east", Level: command.LevelEdges}, []uint8{methodProbe}},
	} {
		l := &olderLeader{}
		pb := prober{env: testEnv(Config{Self: command.Member{Site: "east"}}), cluster: &testCore(testEnv(Config{}), Parts{State: oneMember{record: c.leader}}, l).cluster, reads: l}
		if p, _, err := pb.send(t.Context(), Report{}); err != nil || p.Index != 7 || !slices.Equal(l.called, c.want) {
			t.Errorf("%s: got index %d and %v from the methods %v, want 7 from %v", name, p.Index, err, l.called, c.want)
		}
	}
}
