package status

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/peerproto"
	"github.com/holdfast-db/holdfast/node/internal/core"
	"github.com/holdfast-db/holdfast/node/internal/coretest"
	"github.com/holdfast-db/holdfast/node/internal/request"
)

// probedLeader stands in for a leader, and for the parts of a member that describe it.
type probedLeader struct {
	*request.Reader
	core.RaftState
	called []uint8
}

func (l *probedLeader) LeaderWithID() (raft.ServerAddress, raft.ServerID) { return "n1", "n1" }

func (l *probedLeader) RemoteIndex(_ context.Context, method uint8, _ []byte) (request.ReadIndex, []byte, error) {
	l.called = append(l.called, method)
	return request.ReadIndex{Index: 7}, nil, nil
}

// oneMember is a state that lists one member.
type oneMember struct {
	core.State
	record command.Member
}

func (s oneMember) Members() []command.Member { return []command.Member{s.record} }

func TestProber_SendsCompactProbesOnlyToADistantLeader(t *testing.T) {
	for name, c := range map[string]struct {
		leader command.Member
		want   []uint8
	}{
		"other site": {command.Member{ID: "n1", Site: "home"}, []uint8{peerproto.MethodCompactProbe}},
		"same site":  {command.Member{ID: "n1", Site: "east"}, []uint8{peerproto.MethodProbe}},
	} {
		l := &probedLeader{}
		pb := Prober{Env: coretest.Env(core.Config{Self: command.Member{Site: "east"}}), cluster: &coretest.Layer(coretest.Env(core.Config{}), core.Parts{State: oneMember{record: c.leader}}, l).Cluster, reads: l}
		if p, _, err := pb.send(t.Context(), core.Report{}); err != nil || p.Index != 7 || !slices.Equal(l.called, c.want) {
			t.Errorf("%s: got index %d and %v from the methods %v, want 7 from %v", name, p.Index, err, l.called, c.want)
		}
	}
}

// quietTransport agrees to withhold heartbeats.
type quietTransport struct{ core.RaftControl }

func (quietTransport) KeepQuiet(string, time.Duration) bool { return true }

func TestProber_ReplacesHeartbeatsOnlyForAMemberInSync(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		n.SetMember(coretest.Learner("l1", "east"))
		n.Raft.RemoveServer("n2", 0, 0) // a single voter confirms its own leadership
		n.Raft.RemoveServer("n3", 0, 0)
		l.Prober.transport = quietTransport{}
		r := l.Prober.report(0, true)
		replaces := func() bool {
			response, err := l.Prober.AnswerCompactProbe(n.Ctx, "l1", r.EncodeCompact())
			coretest.Must(t, err)
			return response[request.ReadIndexSize] == replacesHeartbeat
		}
		coretest.Equal(t, "in sync", replaces(), true)
		n.Put("k", "v")
		coretest.Equal(t, "behind", replaces(), false)
	})
}
