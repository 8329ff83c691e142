package edge

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/edges/protocol"
	"github.com/holdfast-db/holdfast/internal/nodestatus"
	"github.com/holdfast-db/holdfast/node"
	"github.com/holdfast-db/holdfast/readreplica"
)

// surveyTimeout limits a query whose result is only for display, in addition to two round trips.
const surveyTimeout = 2 * time.Second

// counters holds the totals of an edge since its start.
type counters struct{ changes, syncs, repairs atomic.Uint64 }

// Counts holds the totals of an edge since its start, for metrics.
type Counts struct {
	// Changes counts the changes that were applied while following. Syncs counts the synchronizations
	// that rewrote the replica, and Repairs those among them that were caused by wrong data.
	Changes, Syncs, Repairs uint64
}

// Counts returns the edge's totals.
func (e *Edge) Counts() Counts {
	c := &e.counts
	return Counts{c.changes.Load(), c.syncs.Load(), c.repairs.Load()}
}

// Clock returns the clock by which the edge measures staleness.
func (e *Edge) Clock() node.Clock { return e.cfg.Clock }

// Self describes the edge in the form of a member.
func (e *Edge) Self() command.Member {
	s := &e.cfg.Self
	return command.Member{
		ID:       s.ID,
		Name:     s.Name,
		Site:     s.Site,
		Role:     command.RoleEdge,
		RaftAddr: s.Address,
		HTTPAddr: s.HTTP,
		Version:  s.Version,
		Level:    command.Protocol,
	}
}

// record returns the record under which the edge registers.
func (e *Edge) record() command.EdgeRecord {
	r := e.cfg.Self
	r.Version = nodestatus.Build{Version: r.Version, Protocol: command.Protocol}.String()
	return r
}

// Learner returns true, because an edge serves default reads as a learner does.
func (e *Edge) Learner() bool { return true }

// Diverged returns 0. An edge keeps serving while it repairs a difference.
func (e *Edge) Diverged() uint64 { return 0 }

// Divergences returns 0, because [Edge.Read] sets command.ReadInfo.History itself.
func (e *Edge) Divergences() uint64 { return 0 }

// VerifyHistory returns nil. An edge verifies its revisions whenever it connects to an upstream.
func (e *Edge) VerifyHistory(context.Context) error { return nil }

// route returns the route of the upstream, or the zero value if that has no path to a member.
func (e *Edge) route() protocol.Route {
	if u := e.upstream.Load(); u != nil {
		if r := u.currentRoute(); r.Home {
			return r
		}
	}
	return protocol.Route{}
}

// KnowsLeader reports whether the edge is connected to a member that knows the leader.
func (e *Edge) KnowsLeader() bool {
	r := e.route()
	return r.Fresh && r.Leader != ""
}

// WrongCluster reports whether the edge's last attempt to connect reached another cluster.
func (e *Edge) WrongCluster() bool { return errors.Is(e.status.lastFailure(), command.ErrWrongCluster) }

// RoundTrip returns the round-trip time to the member at the end of the edge's path.
func (e *Edge) RoundTrip() time.Duration {
	if u := e.upstream.Load(); u != nil {
		return u.link.RoundTrip() + u.currentRoute().RoundTrip
	}
	return 0
}

// LastContact returns the age of the edge's freshness proof, which is its last news of the leader.
// If it has none, LastContact returns the time since the edge started, and ok is false.
func (e *Edge) LastContact() (since time.Duration, ok bool) {
	if proof, ok := e.Proof(); ok {
		return proof.Age(node.Now(e.Clock())), true
	}
	return time.Since(e.status.started), false
}

// lostWritesReason describes an edge while Edge.hasLostWrites is set.
const lostWritesReason = "this edge serves changes that the cluster lost in a disk revert or a site promotion, until it has synchronized"

// cannotRecordReason describes an edge whose disk does not even take revocations.
const cannotRecordReason = "this edge cannot record revocations, so after a restart it may serve a withdrawn prefix and " + command.MayAcceptDeletedToken

// degraded returns the reasons why the edge cannot write, or cannot read all of the current state, or "".
func (e *Edge) degraded() string {
	var reasons []string
	if reason := e.whyNotCurrent(); reason != "" {
		reasons = append(reasons, reason)
	}
	if e.keepsLostPrefixes.Load() && !slices.Contains(reasons, e.lostPrefixesReason()) {
		reasons = append(reasons, e.lostPrefixesReason())
	}
	if e.hasLostWrites.Load() {
		reasons = append(reasons, lostWritesReason)
	}
	if err := e.roomForPrefixes.Problem(); err != nil {
		reasons = append(reasons, err.Error())
	}
	if corruption := e.cfg.Replica.Corruptions(); corruption != nil {
		reasons = append(reasons, corruption.Error())
	} else if e.cfg.Replica.State().HasLostEntries() {
		reasons = append(reasons, omissionsReason)
	}
	if len(reasons) > 0 && e.cfg.Replica.MayForgetRevocations() {
		reasons = append(reasons, cannotRecordReason)
	} else if e.cfg.Replica.MayHaveLostRevocations() {
		reasons = append(reasons, lostRevocationsReason)
	}
	return strings.Join(reasons, "; ")
}

// whyNotCurrent returns the reason why the edge cannot follow the leader, or "".
func (e *Edge) whyNotCurrent() string {
	switch r := e.route(); {
	case e.Paused():
		return command.ErrPaused.Message
	case e.isStalled():
		return "the disk is stalled"
	case e.status.writeProblem() != "":
		return e.status.writeProblem()
	case e.keepsLostPrefixes.Load():
		return e.lostPrefixesReason()
	case !r.Home:
		return e.status.whyCutOff()
	case !r.Fresh:
		return r.Path[len(r.Path)-1] + ", which feeds this site, cannot reach the leader"
	}
	return ""
}

func (e *Edge) diskState() command.DiskState {
	if e.isStalled() {
		return command.DiskStalled
	}
	return e.status.diskState()
}

// Status returns the edge's view of itself and of the cluster. The Raft indexes in it are revisions.
func (e *Edge) Status() nodestatus.NodeStatus {
	self, info, head, r := &e.cfg.Self, e.cluster(), e.cfg.Replica.State().Head, e.route()
	s := nodestatus.NodeStatus{
		ID: self.ID, Name: self.Name, Site: self.Site, HTTPAddr: self.HTTP, RaftAddr: self.Address, Version: self.Version,
		Cluster: info.Cluster, State: "Learner", Term: r.Term, Started: e.status.started,
		LastIndex: head.Revision, CommitIndex: head.Revision, AppliedIndex: head.Revision, Revision: head.Revision, Lineage: head.Lineage,
		RoundTrip: e.RoundTrip(), Degraded: e.degraded(), Disk: nodestatus.Disk{State: e.diskState()},
	}
	s.LastContact, _ = e.LastContact()
	for _, m := range info.Members {
		if m.ID == r.Leader && r.Fresh {
			s.Leader, s.LeaderID, s.LeaderRaftAddr = m.Name, m.ID, m.RaftAddr
		}
		if m.Role == command.RoleVoter {
			s.VoterRaftAddrs = append(s.VoterRaftAddrs, m.RaftAddr)
		}
	}
	s.NotReadyBecause = e.whyNotReady()
	s.Ready = s.NotReadyBecause == ""
	return s
}

// Served returns the prefixes that the edge serves.
func (e *Edge) Served() command.Subset { return e.cfg.Replica.State().Served() }

// ReplicaStatus returns the status of the edge's replica.
func (e *Edge) ReplicaStatus() command.ReplicaStatus {
	state, r := e.cfg.Replica.State(), e.route()
	s := command.ReplicaStatus{
		Running: !e.Paused(), Mode: string(command.RoleEdge), SecondsSinceLastSuccess: -1, Staleness: -1,
		Applied: state.Head.Revision, AppliedIndex: state.Head.Revision, HistoryFrom: e.cfg.Replica.HistoryFrom(), Disk: e.diskState(), Degraded: e.degraded(),
		Edge: &command.EdgeState{Subset: state.Served(), Path: r.Path}, Health: &command.NodeHealth{Conditions: e.localConditions()},
	}
	if state.Head.Lineage != (command.Lineage{}) {
		s.Lineage = hex.EncodeToString(state.Head.Lineage[:])
	}
	if age, ok := e.LastContact(); ok {
		s.Staleness, s.SecondsSinceLastSuccess = (age + time.Millisecond - 1).Milliseconds(), int64(age/time.Second)
	}
	if t := e.reader.FreshAsOf(); !t.IsZero() {
		s.FreshAsOf = t.UTC().Format(time.RFC3339Nano)
	}

	s.Edge.Fetching = slices.DeleteFunc(state.Catalog.Subset(), state.Served().Covers)
	for _, fed := range e.server.Fed() {
		if fed.Upstream == e.cfg.Self.Name {
			s.Edge.Feeds = append(s.Edge.Feeds, fed.Name)
		}
	}
	if err := e.cfg.Replica.Corruptions(); err != nil {
		s.Damaged = []command.Corruption{{Table: "file", Problem: err.Error()}}
	}

	caughtUp := e.status.fill(&s)
	switch settling := e.status.cutOffFor() < readreplica.DefaultContactLimit; {
	case s.Disk == command.DiskStalled:
		s.Status = command.ReplicaStalled
	case s.Disk == command.DiskFailed:
		s.Status = command.ReplicaFailed
	case len(s.Damaged) > 0:
		s.Status = command.ReplicaDamaged
	case e.Paused():
		s.Status = command.ReplicaPaused
	case !r.Home && settling && s.Staleness < 0:
		s.Status = command.ReplicaStarting
	case !r.Home && !settling, r.Home && !r.Fresh:
		s.Status = command.ReplicaCutOff
	case !r.Home || !caughtUp || s.Staleness < 0:
		s.Status = command.ReplicaCatchingUp
	default:
		s.Status = command.ReplicaCaughtUp
	}
	return s
}

// askBriefly sends a query whose result is only for display. It does not wait for an upstream.
func askBriefly[T any](ctx context.Context, e *Edge, kind string) (result T, ok bool) {
	if !e.route().Home {
		return result, false
	}
	ctx, cancel := context.WithTimeout(ctx, surveyTimeout+2*e.RoundTrip())
	defer cancel()
	result, err := protocol.FromJSON[T](e.ask(ctx, protocol.Query{Kind: kind}))
	return result, err == nil
}

// HomeTime returns the time on the leader's clock.
func (e *Edge) HomeTime(ctx context.Context) (time.Time, error) {
	return protocol.FromJSON[time.Time](e.ask(ctx, protocol.Query{Kind: protocol.QueryTime}))
}

// LagHistory returns the lag of the members during the last hour. It is empty while the edge is cut off.
func (e *Edge) LagHistory(ctx context.Context) nodestatus.LagHistory {
	history, _ := askBriefly[nodestatus.LagHistory](ctx, e, protocol.QueryLag)
	return history
}

// Sites returns the sites of the members, and the revision at which the membership last changed.
// While the edge is cut off, the state of every member is unknown.
func (e *Edge) Sites(ctx context.Context) ([]command.Site, uint64, error) {
	revision := e.cfg.Replica.State().Head.MembersRevision
	sites, ok := askBriefly[[]command.Site](ctx, e, protocol.QuerySites)
	if ok {
		return sites, revision, nil
	}
	return e.LocalSites()
}

// LocalSites is like Sites, but contacts no other node.
func (e *Edge) LocalSites() (sites []command.Site, revision uint64, _ error) {
	info, revision := e.cluster(), e.cfg.Replica.State().Head.MembersRevision
	home := info.Cluster.HomeSite
	slices.SortFunc(info.Members, func(a, b command.Member) int { // the home site comes first, as on a member
		return cmp.Or(cmp.Compare(protocol.Flags(a.Site != home), protocol.Flags(b.Site != home)), cmp.Compare(a.Site, b.Site), cmp.Compare(a.Name, b.Name))
	})
	for _, m := range info.Members {
		if len(sites) == 0 || sites[len(sites)-1].Name != m.Site {
			sites = append(sites, command.Site{Name: m.Site, Home: m.Site == home})
		}
		site := &sites[len(sites)-1]
		site.Servers = append(site.Servers, command.Server{
			ID: m.ID, Name: m.Name, Address: m.RaftAddr, HTTP: m.HTTPAddr, Role: m.Role, Voter: m.Role == command.RoleVoter,
			State: command.ReplicaUnknown, LastContact: "never", Lag: command.Lag{Seconds: -1, ETA: -1}, Version: m.Version, Level: m.Level,
		})
	}
	return sites, revision, nil
}
