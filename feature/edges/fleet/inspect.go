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

// isForMember reports whether q asks for the member's own set-aside files.
func (q memberInquiry) isForMember() bool { return q.SetAside != nil && q.ID == q.Member }

// SetAsideFiles serves a request for a node's own set-aside files.
type SetAsideFiles func(command.SetAsideRequest) (command.SetAsideFiles, error)

// InspectEdge passes an inquiry to the edge that it names, and returns the response. The
// inquiry travels on the link that the edge has opened. It works without a leader. Its errors are
// command.ErrUnknownEdge and command.ErrEdgeUnreachable.
func (er *Registry) InspectEdge(ctx context.Context, inquiry edgeinfo.EdgeInquiry) (result edgeinfo.EdgeInspection, _ error) {
	name := inquiry.Name
	stored, err := er.stored(name)
	if err != nil {
		return result, err
	}
	members := er.host.State.Members()
	if stored.ID == "" {
		i := slices.IndexFunc(members, func(m command.Member) bool { return m.Name == name })
		if i < 0 || inquiry.SetAside == nil || inquiry.SetAside.Delete {
			return result, command.ErrUnknownEdge.With("%.80q", name)
		}
		inquiry.ID = members[i].ID
		return er.send(ctx, memberInquiry{inquiry, inquiry.ID})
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
	result, err = er.send(ctx, memberInquiry{inquiry, reports.ByID[stored.ID].Member})
	result.Status.Edge = er.edgeOf(stored.EdgeRecord, report)
	return result, err
}

// send passes an inquiry on through the leader, because remote sites may be unable to reach each other.
func (er *Registry) send(ctx context.Context, q memberInquiry) (edgeinfo.EdgeInspection, error) {
	next := q.Member
	if leader := er.host.Cluster.LeaderID(); next != er.host.ID && leader != er.host.ID && leader != "" {
		next = leader
	}
	result, err := er.inquireAt(ctx, next, q)
	if err != nil || q.SetAside == nil {
		return result, err
	}
	view, err := er.host.State.View()
	if err != nil {
		return result, err
	}
	defer view.Close()
	result.SetAside.Recovered = 0
	if v, ok := view.(interface{ LastRecovery() (uint64, time.Time) }); ok {
		result.SetAside.Recovered, _ = v.LastRecovery()
	}
	return result, nil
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
func (er *Registry) answerInspect(ctx context.Context, from command.Hello, q memberInquiry) (edgeinfo.EdgeInspection, error) {
	if q.isForMember() && (q.SetAside.Delete || (q.SetAside.Settle && from.MayOnlyLearn)) {
		return edgeinfo.EdgeInspection{}, command.ErrForbidden.With("%s may only read the files of %s; send the request to a voter", from.Name, q.Name)
	}
	return er.inquireAt(ctx, q.Member, q)
}

// inquireAt passes an inquiry to the member with the given ID, which may be this node.
func (er *Registry) inquireAt(ctx context.Context, id string, q memberInquiry) (edgeinfo.EdgeInspection, error) {
	if id == er.host.ID && q.isForMember() && er.Files != nil {
		files, err := er.Files(*q.SetAside)
		return edgeinfo.EdgeInspection{SetAside: files}, err
	} else if id == er.host.ID && er.Feed == nil {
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
