package status

import (
	"cmp"
	"context"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/condition"
	"github.com/holdfast-db/holdfast/internal/nodestatus"
	"github.com/holdfast-db/holdfast/internal/peerproto"
	"github.com/holdfast-db/holdfast/node/internal/core"
	"github.com/holdfast-db/holdfast/node/internal/failover"
	"github.com/holdfast-db/holdfast/node/internal/handover"
	"github.com/holdfast-db/holdfast/node/internal/membership"
	"github.com/holdfast-db/holdfast/node/internal/storage"
)

// Reporter describes this node and the cluster to operators.
type Reporter struct {
	*core.Env
	state        core.StateReader
	logs         core.Logs
	transport    core.MonitoredCaller
	traffic      *core.Traffic
	cluster      *core.ClusterView
	reports      *core.Reports
	logKeeper    *storage.LogKeeper
	guard        *storage.StateGuard
	pauser       *core.Pauser
	disk         *storage.DiskMonitor
	detector     *failover.FailureDetector
	watchdog     *failover.Watchdog
	peers        *membership.Peers
	router       *core.Router
	availability *core.Availability

	LagLog lagLog // the samples that RecordLag has taken on this node
}

// knownFree returns the number of free bytes on a disk, or 0 if it has not been measured yet.
func knownFree(d nodestatus.Disk) uint64 {
	if d.Free >= math.MaxInt64 {
		return 0
	}
	return d.Free
}

// Status returns this node's current view of itself and of the cluster.
func (re *Reporter) Status() nodestatus.NodeStatus {
	s := nodestatus.NodeStatus{
		ID: re.ID, Name: re.Cfg.Self.Name, Site: re.Cfg.Self.Site, HTTPAddr: re.Cfg.Self.HTTPAddr, RaftAddr: re.Cfg.Self.RaftAddr,
		State: re.cluster.State().String(), LeaderID: re.cluster.LeaderID(), Term: re.cluster.CurrentTerm(),
		LastIndex: re.cluster.LastIndex(), CommitIndex: re.cluster.CommitIndex(),
		Started: re.cluster.StartTime(), Version: re.Cfg.Self.Version, Disk: re.disk.Disk(),
	}
	if s.State == raft.Follower.String() && !re.cluster.Votes() {
		s.State = "Learner"
	}
	s.LastContact, _ = re.cluster.LastContact()
	s.RoundTrip = re.cluster.RoundTrip()
	s.LeaderChanges, s.ElectionsForced = re.detector.Elections()

	if view, err := re.state.View(); err == nil {
		defer view.Close()
		s.Cluster, s.AppliedIndex, s.Revision, s.Lineage = view.Cluster(), view.Applied(), view.Revision(), view.Lineage()
		members, err := view.Members()
		if err == nil {
			byID := map[string]command.Member{}
			for _, m := range members {
				byID[m.ID] = m
			}
			s.Leader, s.LeaderRaftAddr = byID[s.LeaderID].Name, byID[s.LeaderID].RaftAddr
			for _, v := range re.cluster.Servers() {
				if v.Suffrage == raft.Voter {
					s.VoterRaftAddrs = append(s.VoterRaftAddrs, byID[string(v.ID)].RaftAddr)
				}
			}
		}
	}

	links, now := re.cluster.Links(), time.Now()
	if t := re.cluster.Tenure(); t != nil {
		s.LocksPaused, s.LocksUnknown = t.KnownLockPause(), t.LocksUnknown.Load()
		s.UnprotectedKeys = t.Unprotected.Describe(t.Now())
		s.WithheldKeys, _ = t.WithheldKeys.Load().(string)
		s.UnheardJournals, _ = t.UnheardJournals.Load().(string)
		s.UnreachedRevision = t.Unreached.Load()
	}

	s.Degraded, s.FaultyLinks = re.availability.Problem(links, now).Text, re.cluster.DescribeLinks(links.Faulty(re.ID))
	if re.pauser.Paused() {
		s.Degraded = "replication to this node is paused"
	} else if re.Facts.Diverged() != 0 {
		s.Degraded = command.DivergedReason
	}

	switch failure := re.Failure(); {
	case failure != nil && re.servesDespiteDisk(s):
		s.Ready, s.Degraded = true, failure.Error()
	case failure != nil:
		s.NotReadyBecause = failure.Error()
	case s.Disk.State == command.DiskStalled:
		s.NotReadyBecause = fmt.Sprintf("the disk is stalled: an attempt to %s has been running for %v", s.Disk.Call, s.Disk.Stalled.Round(time.Millisecond))
	case re.Facts.Diverged() != 0:
		s.NotReadyBecause = re.guard.StateError().Error()
	case re.watchdog.Stalled(re.ID) != 0:
		s.NotReadyBecause = fmt.Sprintf("this node is the leader, but has committed nothing for %v although a majority of the voters responds",
			re.watchdog.Stalled(re.ID).Round(time.Second))
	case s.LeaderID == "" && s.Cluster.ID == "" && re.Facts.WhyOutside() != "":
		s.NotReadyBecause = re.Facts.WhyOutside()
	case re.cluster.Learner() && re.state.LastFresh().IsZero():
		s.NotReadyBecause = "the replica is not complete yet"
		if s.Degraded != "" {
			s.NotReadyBecause += "; " + s.Degraded
		}
	case re.cluster.Learner() && !re.Cfg.AskLeader: // its default reads need no other node
		s.Ready = true
	case s.Degraded != "":
		s.NotReadyBecause = s.Degraded
	case s.LeaderID == "":
		s.NotReadyBecause = "no known leader" + cmp.Or(re.Facts.Refused(), re.availability.Because(links.Faulty(re.ID)))
	case s.Cluster.ID == "":
		s.NotReadyBecause = "the replica is not complete yet"
	case !re.availability.Results(now).CaughtUp:
		s.NotReadyBecause = "this node has not caught up with the leader since it started"
	default:
		s.Ready = true
	}

	// The details of the corruption name keys, and /readyz needs no token.
	if re.Cfg.Self.Role == command.RoleLearner && len(re.state.Corruptions()) > 0 {
		s.Degraded = strings.TrimPrefix(s.Degraded+"; "+corruptReason, "; ")
	}
	return s
}

// corruptReason describes a member until its corruption has been repaired.
const corruptReason = "state.db has a corrupt page or record, so reads of some keys may fail until another member has repaired it"

// ownProblem returns this member's command.Server.Problem.
func ownProblem(env *core.Env, state core.StateReader) (problem string) {
	if env.Cfg.Problem != nil {
		problem = env.Cfg.Problem()
	}
	if len(state.Corruptions()) > 0 {
		problem = strings.TrimPrefix(problem+"; "+corruptReason, "; ")
	}
	return problem
}

// servesDespiteDisk reports whether this node, whose status is s, is a learner that stays ready although
// its disk has failed. That is the case if no other member of its site gets newer data, because there is none
// or the site is cut off, and while it fetches a new copy, as for any state transfer.
func (re *Reporter) servesDespiteDisk(s nodestatus.NodeStatus) bool {
	// A probe also fails if the leader responds that the cluster has lost this node's history.
	failure := re.availability.Results(time.Now()).Failure
	cutOff := (s.LeaderID == "" || failure != nil) && !errors.Is(failure, command.ErrAhead)
	replacing := re.ReadOnly != nil && re.ReadOnly.Replacing
	self := re.Cfg.Self
	alone := !slices.ContainsFunc(re.state.Members(), func(m command.Member) bool { return m.Site == self.Site && m.Name != self.Name })
	needed := alone || cutOff || replacing
	readsLocally := self.Role == command.RoleLearner && !re.Cfg.AskLeader
	if !needed || !readsLocally || s.Disk.State != command.DiskFailed {
		return false
	}
	return s.Cluster.ID != "" && re.guard.StateError() == nil && !re.state.LastFresh().IsZero()
}

// SitesAnswer is the response of MethodSites.
type SitesAnswer struct {
	Sites    []command.Site `json:"sites"`
	Revision uint64         `json:"revision"`
}

// Sites returns the sites with their members, and the revision of the members table. It works on
// any node. The fields that only the leader knows, such as lag and last contact, are fetched from
// the leader if it responds within a second plus two round trips, and are otherwise reported as
// unknown. A paused node does not contact the leader.
func (re *Reporter) Sites(ctx context.Context) ([]command.Site, uint64, error) {
	if re.cluster.IsLeader() {
		return re.LeaderSites()
	}
	if leader := re.cluster.LeaderID(); leader != "" && !re.pauser.Paused() {
		short, cancel := context.WithTimeout(ctx, re.cluster.RemoteTimeout(time.Second, 2))
		defer cancel()
		var a SitesAnswer
		if b, err := re.transport.Call(short, leader, peerproto.MethodSites, nil); err == nil && json.Unmarshal(b, &a) == nil {
			return a.Sites, a.Revision, nil
		}
	}
	return re.LocalSites()
}

// LocalSites is like Sites, but contacts no other node.
func (re *Reporter) LocalSites() ([]command.Site, uint64, error) {
	if sites, revision, err := re.LeaderSites(); !errors.Is(err, command.ErrNotLeader) {
		return sites, revision, err
	}
	return re.sites(func(_ command.Member, s *command.Server) { s.State = command.ReplicaUnknown })
}

// LeaderSites implements Sites on the leader. It returns command.ErrNotLeader on any other node.
func (re *Reporter) LeaderSites() ([]command.Site, uint64, error) {
	if !re.cluster.IsLeader() {
		return nil, 0, command.ErrNotLeader
	}
	sites, revision, err := re.sites(func(m command.Member, s *command.Server) {
		if link := re.transport.Link(m.ID); link.Encrypted {
			s.TLS = command.TLSUsed
		} else if link.Connected && re.ownTLS() == command.TLSUsed {
			s.TLS = command.TLSUnused
		}
		v := re.viewOf(m.ID, 0)
		if state := v.state(); state != command.ReplicaCaughtUp {
			s.State = state
		}
		own := re.healthOf(m, &v)
		s.Health, s.Problem = own.Health, cmp.Or(v.report.Problem, own.Problem)
		if problem, ok := re.cluster.PausedProblems.Load(m.ID); ok && v.link.Paused {
			s.Problem = problem.(string)
		}
		if !v.heard {
			return
		}
		s.Lag, s.Disk, s.Priority = v.lag, v.report.Disk, v.report.Priority
		s.DiskFree, s.Degraded = v.report.FreeMiB<<20, v.report.Degraded
		if !v.detached {
			s.Applied, s.Lineage = v.report.Revision, hex.EncodeToString(v.report.Lineage[:])
		}
		s.LastContact = v.since.Round(time.Millisecond).String()
	})
	for i := range sites {
		if sites[i].Leader {
			sites[i].DroppedNodes = re.peers.DroppedNames()
		}
	}
	return sites, revision, err
}

func (re *Reporter) ownTLS() command.TLSUse {
	if re.Cfg.MayVote == nil { // it checks the certificate, so only a node with TLS has it
		return command.TLSUnused
	}
	return command.TLSUsed
}

// memberView is the leader's view of another member, based on the member's last report and on the
// state of the link to it.
type memberView struct {
	link     nodestatus.Link
	report   core.Reported
	heard    bool          // whether the member has reported to this leader
	since    time.Duration // age of the report
	silent   bool
	detached bool   // whether the report is from a detached learner, and so has no revision
	fresh    bool   // whether this leader is too new to have heard from the member
	applied  uint64 // the last index that the member is known to have applied
	target   uint64 // the index against which its lag is measured
	lag      command.Lag
}

// viewOf returns the leader's view of a member. The held argument is the last index that the member
// is known to have applied, from before its first report to this leader.
func (re *Reporter) viewOf(id string, held uint64) memberView {
	v := memberView{link: re.transport.Link(id), applied: held, lag: command.Lag{Seconds: -1, ETA: -1}}
	now := re.Cfg.Clock.Monotonic()
	v.report, v.heard = re.reports.Get(id)
	if r, ok := re.reports.Detached.Load(id); ok && (!v.heard || r.(core.Reported).At > v.report.At) {
		v.report, v.heard, v.detached = r.(core.Reported), true, true
	}
	v.since = now - v.report.At
	silentAfter := nodestatus.SilentAfter + 2*re.transport.RoundTrip(id)
	v.silent = !v.heard || v.since > silentAfter
	led := re.cluster.Tenure()
	grace := silentAfter
	if !v.link.Connected && slices.Contains(re.cluster.AllVoters(), id) { // the leader has been dialing it since the election
		grace -= nodestatus.SilentAfter - time.Second
	}
	v.fresh = led == nil || now-led.Since <= grace
	v.target, _ = re.state.Applied()
	if v.heard {
		v.applied = max(v.report.Applied, held)
		if !v.silent && !v.link.Paused {
			v.target = max(v.report.Leader, v.report.Applied) // the leader's index at the time of the report
		}
		if v.report.StalenessMS >= 0 {
			v.lag.Seconds = (time.Duration(v.report.StalenessMS)*time.Millisecond + v.since).Seconds()
		}
	}
	v.lag.Entries = v.target - min(v.applied, v.target)
	v.lag.Bytes = re.logs.Bytes(v.applied, v.target)
	v.lag.Stalled = re.watchdog.Stalled(id).Seconds()
	if v.lag.Entries == 0 || (!v.silent && !v.link.Paused) {
		v.lag.ETA = re.catchUpSeconds(v.link, v.report.PerSecond, v.applied, v.target)
	}
	return v
}

// state returns the member's state as the API names it.
func (v *memberView) state() string {
	switch {
	case v.link.Paused:
		return command.ReplicaPaused
	case !v.heard && v.fresh:
		return command.ReplicaUnknown
	case v.silent:
		return command.ReplicaUnreachable
	case v.report.Disk.Down():
		return string(v.report.Disk)
	case v.report.Diverged():
		return command.ReplicaDiverged
	case v.lag.Entries > core.CaughtUpEntries, v.lag.Entries > 0 && v.report.Degraded != "":
		return command.ReplicaCatchingUp
	}
	return command.ReplicaCaughtUp
}

// sites builds the list of sites from the members table, and returns it with the table's revision.
// For each member except this node, it calls the given function to fill in that member's state.
func (re *Reporter) sites(others func(command.Member, *command.Server)) ([]command.Site, uint64, error) {
	view, err := re.state.View()
	if err != nil {
		return nil, 0, err
	}
	defer view.Close()
	members, err := view.Members()
	if err != nil {
		return nil, 0, err
	}

	voters := re.cluster.AllVoters()
	leader, home := re.cluster.LeaderID(), view.Cluster().HomeSite
	byName := map[string]*command.Site{}
	for _, m := range members {
		s := command.Server{
			ID: m.ID, Name: m.Name, Address: m.RaftAddr, HTTP: m.HTTPAddr, Role: m.Role, Version: m.Version, Level: m.Level, TLS: command.TLSUnknown,
			Voter: slices.Contains(voters, m.ID), Leader: m.ID == leader, LastContact: "never", State: "learner", Lag: command.Lag{Seconds: -1, ETA: -1},
		}
		switch {
		case s.Voter:
			s.State = "voter"
		case s.Role == command.RoleSpare:
			s.State = "spare"
		}

		if m.ID == re.ID {
			s.Priority, s.TLS, s.Problem = re.Cfg.LeaderPriority, re.ownTLS(), ownProblem(re.Env, re.state)
			if own, ok := re.reports.Health.Load(m.ID); ok {
				s.Health = condition.Settings(own.(core.HealthReport).Health)
			}
			lineage := view.Lineage()
			disk := re.disk.Disk()
			s.Disk, s.DiskFree, s.Degraded = disk.State, knownFree(disk), re.availability.CurrentProblem().Text
			s.Applied, s.Lineage, s.LastContact = view.Revision(), hex.EncodeToString(lineage[:]), "0s"
			if s.Leader {
				s.Lag = command.Lag{}
			} else if since, ok := re.cluster.LastContact(); ok {
				s.LastContact = since.Round(time.Millisecond).String()
			}
			switch {
			case errors.Is(re.Facts.FencedOff(), command.ErrFenced):
				s.State = command.ReplicaFenced
			case re.Failure() != nil:
				s.State = command.ReplicaFailed
			case s.Disk.Down():
				s.State = string(s.Disk)
			case re.pauser.Paused():
				s.State = command.ReplicaPaused
			case re.Facts.Diverged() != 0:
				s.State, s.Degraded = command.ReplicaDiverged, command.DivergedReason
			}
		} else {
			// A new leader has no reports yet, and other nodes never get any.
			if at := re.transport.Link(m.ID).LastContact; !at.IsZero() {
				s.LastContact = time.Since(at).Round(time.Millisecond).String()
			}
			others(m, &s)
		}
		if s.Leader {
			s.State = "leader"
		}

		site := byName[m.Site]
		if site == nil {
			site = &command.Site{Name: m.Site, Home: m.Site == home}
			if site.Labels, err = command.ReadLabels(view, m.Site); err != nil {
				return nil, 0, err
			}
			byName[m.Site] = site
		}
		site.Leader = site.Leader || s.Leader
		site.Servers = append(site.Servers, s)
	}

	out := make([]command.Site, 0, len(byName))
	for _, s := range byName {
		slices.SortFunc(s.Servers, func(a, b command.Server) int { return strings.Compare(a.Name, b.Name) })
		out = append(out, *s)
	}
	// Sort the home site first, and the others by name.
	slices.SortFunc(out, func(a, b command.Site) int {
		return cmp.Or(handover.LastIf(!a.Home, !b.Home), strings.Compare(a.Name, b.Name))
	})
	return out, view.MembersRevision(), nil
}
