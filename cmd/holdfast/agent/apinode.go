package agent

import (
	"cmp"
	"context"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/homeclock"
	"github.com/holdfast-db/holdfast/internal/nodestatus"
	"github.com/holdfast-db/holdfast/node"
	"github.com/holdfast-db/holdfast/readreplica"
)

// apiNode is the node as the HTTP API sees it. It routes reads and requests about the replica to
// the read replica.
type apiNode struct {
	*node.Node
	replica      *readreplica.Replica
	certificates *certificates    // nil without TLS
	clock        *homeclock.Clock // nil on a voter or a spare
	run          *nodeRun
	rejected     interface {
		ForeignNodes() []command.ForeignNode
		CompetingHome() (command.Rival, bool)
	}
}

func (s apiNode) Read(ctx context.Context, o command.ReadOptions, fn func(command.View) error) (command.ReadInfo, error) {
	return s.replica.Read(ctx, o, fn)
}

func (s apiNode) Status() nodestatus.NodeStatus {
	return s.run.explainJoinOnly(s.certificates.explainStatus(s.run.explainNewName(s.Node.Status())))
}

func (s apiNode) ReplicaStatus() command.ReplicaStatus {
	status := s.replica.ReplicaStatus()
	status.Refused, status.Safeguards = s.RefusedBecause(), s.run.safeguards()
	status.ClockProblem, status.Problem = s.clock.Problem(), s.run.memberProblem()
	status.DroppedNodes, status.FencedNodes = s.DroppedNodes(), s.FencedNodes()
	if r, ok := s.rejected.CompetingHome(); ok {
		status.Rival = &r
	}
	if !s.WrongCluster() { // a node of a replaced cluster would list the members of the new one
		status.ForeignNodes = s.rejected.ForeignNodes()
	}
	if s.certificates != nil {
		tls := s.certificates.state()
		status.TLS, status.Degraded = &tls, s.certificates.explain(status.Degraded)
	}
	status.Health = s.run.memberHealth(&status, s.Status())
	return status
}

// Edges adds the reason why an edge cannot connect, if this node has rejected its cluster ID or certificate.
func (s apiNode) Edges(ctx context.Context, sites string) (command.Edges, error) {
	all, err := s.Node.Edges(ctx, sites)
	foreign := map[[2]string]bool{}
	for _, n := range s.rejected.ForeignNodes() {
		foreign[[2]string{n.Site, n.Name}] = true
	}
	for i, e := range all.Edges {
		switch {
		case e.Connected(), e.Cloned:
		case foreign[[2]string{e.Site, e.Name}]:
			all.Edges[i].Problem = "it serves the data of another cluster, and is rejected; run holdfast doctor"
		case s.certificates != nil:
			keeper := s.certificates.keeper
			all.Edges[i].Problem = cmp.Or(keeper.StrandedProblem(e.ID), keeper.StrandedProblem(e.Name), e.Problem)
		}
	}
	return all, err
}

func (s apiNode) Resume(ctx context.Context) error { return s.replica.Resume(ctx) }
