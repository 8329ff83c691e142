package node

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
)

// knownFree is the space left on a disk; 0 while nobody has measured it.
func knownFree(d command.Disk) uint64 {
	if d.Free >= math.MaxInt64 {
		return 0
	}
	return d.Free
}

// Status is what the node knows of itself and the cluster right now.
func (n *Node) Status() command.NodeStatus {
	s := command.NodeStatus{
		ID: n.id, Name: n.cfg.Self.Name, Site: n.cfg.Self.Site, HTTPAddr: n.cfg.Self.HTTPAddr, RaftAddr: n.cfg.Self.RaftAddr,
		State: n.raft.State().String(), LeaderID: n.leaderID(), Term: n.raft.CurrentTerm(),
		LastIndex: n.raft.LastIndex(), CommitIndex: n.raft.CommitIndex(), Started: n.startTime(), Version: n.cfg.Self.Version, Disk: n.Disk(),
	}
	if s.State == raft.Follower.String() && !n.isVoter() {
		s.State = "Learner"
	}
	s.LastContact, _ = n.LastContact()
	s.RoundTrip = n.RoundTrip()
	s.LeaderChanges, s.ElectionsForced = n.elections()
	if view, err := n.parts.State.View(); err == nil {
		defer view.Close()
		s.Cluster, s.AppliedIndex, s.Revision, s.Lineage = view.Cluster(), view.Applied(), view.Revision(), view.Lineage()
		members, err := view.Members()
		if err == nil {
			byID := map[string]command.Member{}
			for _, m := range members {
				byID[m.ID] = m
			}
			s.Leader, s.LeaderRaftAddr = byID[s.LeaderID].Name, byID[s.LeaderID].RaftAddr
			for _, v := range n.servers() {
				if v.Suffrage == raft.Voter {
					s.VoterRaftAddrs = append(s.VoterRaftAddrs, byID[string(v.ID)].RaftAddr)
				}
			}
		}
	}
	links, now := n.links(), time.Now()
	s.Degraded, s.FaultyLinks = n.problem(links, now).text, n.describeLinks(links.Faulty(n.id))
	if n.Paused() {
		s.Degraded = "replication to it is paused"
	}
	switch failure := n.Failure(); {
	case failure != nil:
		s.NotReadyBecause = failure.Error()
	case s.Disk.State == command.DiskStalled:
		s.NotReadyBecause = fmt.Sprintf("the disk hangs: to %s takes %v by now", s.Disk.Call, s.Disk.Stalled.Round(time.Millisecond))
	case n.Diverged() != 0:
		s.NotReadyBecause = n.contentsError().Error()
	case n.stalled(n.id) != 0:
		s.NotReadyBecause = fmt.Sprintf("it leads and has committed nothing for %v though a majority answers", n.stalled(n.id).Round(time.Second))
	case s.LeaderID == "" && s.Cluster.ID == "" && n.whyOutside() != "":
		s.NotReadyBecause = "it belongs to no cluster yet: " + n.whyOutside()
	case n.Learner() && n.parts.State.LastCertified().IsZero():
		s.NotReadyBecause = "no complete copy yet"
		if s.Degraded != "" {
			s.NotReadyBecause += "; " + s.Degraded
		}
	case n.Learner() && !n.cfg.AskLeader: // its default reads need nobody else
		s.Ready = true
	case s.Degraded != "":
		s.NotReadyBecause = s.Degraded
	case s.LeaderID == "":
		s.NotReadyBecause = "no known leader" + cmp.Or(n.refused(), n.because(links.Faulty(n.id)))
	case s.Cluster.ID == "":
		s.NotReadyBecause = "no complete copy yet"
	case !n.results(now).caughtUp:
		s.NotReadyBecause = "it has not caught up with the leader since it started"
	default:
		s.Ready = true
	}
	return s
}

type sitesAnswer struct {
	Sites    []command.Site `json:"sites"`
	Revision uint64         `json:"revision"`
}

// Sites is the topology, with the members table's revision. Any node answers;
// what only the leader knows (lag, contact) comes from it when it can be
// reached within a second and two round trips, and is left unknown when not. A paused copy does not ask.
func (n *Node) Sites(ctx context.Context) ([]command.Site, uint64, error) {
	if n.isLeader() {
		return n.leaderSites()
	}
	if leader := n.leaderID(); leader != "" && !n.Paused() {
		short, cancel := context.WithTimeout(ctx, n.remoteTimeout(time.Second, 2))
		defer cancel()
		if b, err := n.parts.Transport.Call(short, leader, methodSites, nil); err == nil {
			var a sitesAnswer
			if err := json.Unmarshal(b, &a); err == nil {
				return a.Sites, a.Revision, nil
			}
		}
	}
	return n.sites(func(_ command.Member, s *command.Server) { s.State = "unknown" })
}

func (n *Node) leaderSites() ([]command.Site, uint64, error) {
	if !n.isLeader() {
		return nil, 0, command.ErrNotLeader
	}
	return n.sites(func(m command.Member, s *command.Server) {
		v := n.viewOf(m.ID, 0)
		if state := v.state(); state != "level" {
			s.State = state
		}
		if !v.heard {
			return
		}
		s.Lag, s.Disk, s.Priority = v.lag, v.report.Disk, v.report.Priority
		s.DiskFree, s.Degraded = v.report.FreeMiB<<20, v.report.Degraded
		s.Applied, s.Lineage = v.report.Revision, hex.EncodeToString(v.report.Lineage[:])
		s.LastContact = v.since.Round(time.Millisecond).String()
	})
}

// memberView is how the leader sees another member: by its last report, and by what came
// since then.
type memberView struct {
	link   command.Link
	report reported
	heard  bool          // there is a report
	since  time.Duration // it came
	silent bool
	fresh  bool   // this leader is too new to have heard from everybody
	place  uint64 // the last entry that it is known to hold
	level  uint64 // that which it is compared with
	lag    command.Lag
}

// viewOf looks at a member. held is the last entry that it was known to hold before it reported
// to this leader.
func (n *Node) viewOf(id string, held uint64) memberView {
	v := memberView{link: n.parts.Transport.Link(id), place: held, lag: command.Lag{Seconds: -1, ETA: -1}}
	now := n.cfg.Clock.Steady()
	v.report, v.heard = n.reports.get(id)
	v.since = now - v.report.at
	silentAfter := command.SilentAfter + 2*n.parts.Transport.RoundTrip(id)
	v.silent = !v.heard || v.since > silentAfter
	led := n.tenure()
	v.fresh = led == nil || now-led.since <= silentAfter
	v.level, _ = n.parts.State.Applied()
	if v.heard {
		v.place = max(v.report.Applied, held)
		if !v.silent && !v.link.Paused {
			v.level = max(v.report.leader, v.report.Applied) // at the moment of the report
		}
		if v.report.StalenessMS >= 0 {
			v.lag.Seconds = (time.Duration(v.report.StalenessMS)*time.Millisecond + v.since).Seconds()
		}
	}
	v.lag.Entries = v.level - min(v.place, v.level)
	v.lag.Bytes = n.parts.Logs.Bytes(v.place, v.level)
	v.lag.Stalled = n.stalled(id).Seconds()
	if v.lag.Entries == 0 || !v.silent && !v.link.Paused {
		v.lag.ETA = n.untilLevel(v.link, v.report.perSecond, v.place, v.level)
	}
	return v
}

// state is the member's state in a word.
func (v *memberView) state() string {
	switch {
	case v.link.Paused:
		return "paused"
	case !v.heard && v.fresh:
		return "unknown"
	case v.silent:
		return "unreachable"
	case v.report.Disk.Down():
		return string(v.report.Disk)
	case v.lag.Entries > levelEntries, v.lag.Entries > 0 && v.report.Degraded != "":
		return "catching-up"
	}
	return "level"
}

// sites composes the topology from replicated membership; others adds what is
// known of a member other than this node.
func (n *Node) sites(others func(command.Member, *command.Server)) ([]command.Site, uint64, error) {
	view, err := n.parts.State.View()
	if err != nil {
		return nil, 0, err
	}
	defer view.Close()
	members, err := view.Members()
	if err != nil {
		return nil, 0, err
	}
	voters := map[string]bool{}
	for _, s := range n.servers() {
		voters[string(s.ID)] = s.Suffrage == raft.Voter
	}
	leader, home := n.leaderID(), view.Cluster().HomeSite
	byName := map[string]*command.Site{}
	for _, m := range members {
		s := command.Server{
			ID: m.ID, Name: m.Name, Address: m.RaftAddr, HTTP: m.HTTPAddr, Role: m.Role, Version: m.Version, Level: m.Level,
			Voter: voters[m.ID], Leader: m.ID == leader, LastContact: "never", State: "learner", Lag: command.Lag{Seconds: -1, ETA: -1},
		}
		switch {
		case s.Voter:
			s.State = "voter"
		case s.Role == command.RoleSpare:
			s.State = "spare"
		}
		if m.ID == n.id {
			s.Priority = n.cfg.LeaderPriority
			lineage := view.Lineage()
			disk := n.Disk()
			s.Disk, s.DiskFree, s.Degraded = disk.State, knownFree(disk), n.currentProblem().text
			s.Applied, s.Lineage, s.LastContact = view.Revision(), hex.EncodeToString(lineage[:]), "0s"
			if s.Leader {
				s.Lag = command.Lag{}
			} else if since, ok := n.LastContact(); ok {
				s.LastContact = since.Round(time.Millisecond).String()
			}
			switch {
			case errors.Is(n.fencedOff(), command.ErrFenced):
				s.State = "fenced"
			case n.Failure() != nil:
				s.State = "failed"
			case s.Disk.Down():
				s.State = string(s.Disk)
			case n.Paused():
				s.State = "paused"
			}
		} else {
			others(m, &s)
		}
		if s.Leader {
			s.State = "leader"
		}
		site := byName[m.Site]
		if site == nil {
			site = &command.Site{Name: m.Site, Home: m.Site == home}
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
	// Home first, then by name.
	slices.SortFunc(out, func(a, b command.Site) int {
		return cmp.Or(lastIf(!a.Home, !b.Home), strings.Compare(a.Name, b.Name))
	})
	return out, view.MembersRevision(), nil
}
