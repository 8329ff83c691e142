package fleet

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/holdfast-db/holdfast/node"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/edgeinfo"
	"github.com/holdfast-db/holdfast/internal/peerproto"
)

// inspectTimeout limits an inquiry on its way to an edge and back. It is longer than the time for which
// the edge's upstream waits, because that one's error says more.
const inspectTimeout = 25 * time.Second

// memberInquiry is the request of MethodInspectEdge.
type memberInquiry struct {
	edgeinfo.EdgeInquiry
	// Member is the ID of the member that feeds the edge.
	Member string
}

// InspectEdge passes an inquiry to the edge that it names, and returns the response. The
// inquiry travels on the link that the edge has opened. It works without a leader. Its errors are
// command.ErrUnknownEdge, command.ErrEdgeUnreachable, command.ErrEdgeTooOld and command.ErrCommandLevel.
func (er *Registry) InspectEdge(ctx context.Context, inquiry edgeinfo.EdgeInquiry) (result edgeinfo.EdgeInspection, _ error) {
	name := inquiry.Name
	stored, err := er.stored(name)
	if err != nil {
		return result, err
	} else if stored.ID == "" {
		return result, command.ErrUnknownEdge.With("%.80q", name)
	}
	members := er.host.State.Members()
	if i := slices.IndexFunc(members, func(m command.Member) bool { return m.Level < command.LevelFleets }); i >= 0 {
		return result, command.ErrCommandLevel.With("%s runs version %s, which cannot pass requests on to edges", members[i].Name, members[i].Version)
	}
	reports, err := er.collect(ctx, stored.Site)
	if err != nil {
		return result, err
	}
	report := reports.Of(stored.EdgeRecord)
	if !report.Connected() {
		return result, errNotConnected(name, report, reports.Silent)
	}
	if inquiry.SetAside != nil && report.Cloned { // successive requests could reach different hosts
		return result, command.ErrEdgeUnreachable.With("several hosts use the name %s, so its files cannot be told apart", name)
	}
	inquiry.ID = stored.ID
	q := memberInquiry{inquiry, reports.ByID[stored.ID].Member}
	// Remote sites may be unable to reach each other, so the leader passes the inquiry on.
	next := q.Member
	if leader := er.host.Cluster.LeaderID(); next != er.host.ID && leader != er.host.ID && leader != "" {
		next = leader
	}
	result, err = er.inquireAt(ctx, next, q)
	result.Status.Edge = edgeOf(stored.EdgeRecord, report)
	return result, err
}

// errNotConnected returns the error for an edge that no member has a connection from.
func errNotConnected(name string, report command.EdgeReport, silent []string) error {
	switch {
	case len(silent) > 0:
		return command.ErrEdgeUnreachable.With("%s is not connected, unless to a member that did not respond, such as %s", name, silent[0])
	case report.LastContact >= 0:
		return command.ErrEdgeUnreachable.With("%s was last heard from %v ago", name, time.Duration(report.LastContact)*time.Second)
	}
	return command.ErrEdgeUnreachable.With("%s has not connected since the members started", name)
}

// answerInspect serves MethodInspectEdge.
func (er *Registry) answerInspect(ctx context.Context, _ command.Hello, q memberInquiry) (edgeinfo.EdgeInspection, error) {
	return er.inquireAt(ctx, q.Member, q)
}

// inquireAt passes an inquiry to the member with the given ID, which may be this node.
func (er *Registry) inquireAt(ctx context.Context, id string, q memberInquiry) (edgeinfo.EdgeInspection, error) {
	if id == er.host.ID && er.Feed == nil {
		return edgeinfo.EdgeInspection{}, command.ErrEdgeUnreachable.With("%s feeds no edges", er.host.Cfg.Self.Name)
	} else if id == er.host.ID {
		return er.Feed.Inspect(ctx, q.EdgeInquiry)
	}
	ctx, cancel := context.WithTimeout(ctx, er.host.AnySiteTimeout(inspectTimeout))
	defer cancel()
	result, err := node.CallJSON[edgeinfo.EdgeInspection](id, q, func(req []byte) ([]byte, error) {
		return er.host.Transport.Call(ctx, id, peerproto.MethodInspectEdge, req)
	})
	if _, coded := errors.AsType[*command.Error](err); err != nil && (!coded || errors.Is(err, command.ErrOutcomeUnknown)) {
		err = command.ErrEdgeUnreachable.With("%s, which is on the way to %s, did not respond", command.NameOfID(id), q.Name)
	}
	return result, err
}
