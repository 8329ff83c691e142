package health

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/condition"
	"github.com/holdfast-db/holdfast/internal/util/units"
)

// OfCluster returns the conditions of all nodes and their links, as the node self with the status own sees them.
// It includes symptoms. The facts may come from a node without a leader.
func OfCluster(f Facts, self condition.Subject, own command.ReplicaStatus) []command.Condition {
	list := slices.Concat(OfNode(self, own), ofContact(f, self, own), ofWrites(f))
	versions, joined := map[string][]string{}, map[string]bool{}
	for _, site := range f.Sites {
		for _, s := range site.Servers {
			versions[s.Version], joined[s.Name] = append(versions[s.Version], s.Name), s.State != command.ReplicaUnreachable
			if s.Level > 0 && s.Level < command.MinProtocol && s.Name != self.Name { // this node's own record may be outdated
				refused := condition.NodeRefused.At(condition.Node(s.Name, site.Name), "%v", command.TooOld(s.Name))
				refused.Remedy = "upgrade the node, or remove it with holdfast operator remove-peer"
				list, joined[s.Name] = append(list, refused), true
			}
			if s.Name != self.Name || s.State == command.ReplicaUnreachable || s.Lag.Stalled > 0 {
				list = append(list, ofMember(f, condition.Node(s.Name, site.Name), s)...)
			}
		}
	}
	if len(versions) > 1 {
		var each []string
		for _, v := range slices.Sorted(maps.Keys(versions)) {
			each = append(each, v+" on "+strings.Join(versions[v], ", "))
		}
		list = append(list, condition.VersionsDiffer.At(condition.Cluster, "%s", strings.Join(each, "; ")))
	}
	for _, e := range f.Edges.Edges {
		joined[e.Name] = e.Connected()
	}
	list = slices.DeleteFunc(list, func(c command.Condition) bool { return condition.JoinRejected.Is(c) && joined[c.Subject] })
	return slices.Concat(list, ofLinks(f, own, list), edgeConditions(f.Edges))
}

// find returns the first member that matches, and its subject.
func (f Facts) find(match func(command.Server) bool) (command.Server, condition.Subject) {
	for _, site := range f.Sites {
		if i := slices.IndexFunc(site.Servers, match); i >= 0 {
			return site.Servers[i], condition.Node(site.Servers[i].Name, site.Name)
		}
	}
	return command.Server{}, condition.Subject{}
}

func (f Facts) named(name string) (command.Server, condition.Subject) {
	return f.find(func(s command.Server) bool { return s.Name == name })
}

// knownLeader returns the leader, or the zero value.
func (f Facts) knownLeader() command.Server {
	s, _ := f.find(func(s command.Server) bool { return s.Leader })
	return s
}

// countVoters returns the number of voters, and the names of those that are missing.
func (f Facts) countVoters(isMissing func(command.Server) bool) (voters int, missing []string) {
	for _, site := range f.Sites {
		for _, s := range site.Servers {
			if !s.Voter {
				continue
			}
			voters++
			if isMissing(s) {
				missing = append(missing, s.Name)
			}
		}
	}
	return voters, missing
}

// whyUnwritable returns the reason why a member cannot store a write, or "".
func whyUnwritable(s command.Server) string {
	switch {
	case s.State == command.ReplicaUnreachable:
		return s.Name + " is unreachable"
	case s.Disk == command.DiskFull:
		return "the disk of " + s.Name + " is full"
	case s.Disk.Down():
		return "the disk of " + s.Name + " has " + string(s.Disk)
	case s.Lag.Stalled > 0:
		return "the log of " + s.Name + " does not advance"
	}
	return ""
}

// spareVoters returns the number of voters that may still fail before writes stop, which is negative if they have stopped. It also
// returns the names of those that cannot store a write.
func (f Facts) spareVoters() (spare int, unwritable []string) {
	voters, unwritable := f.countVoters(func(s command.Server) bool { return whyUnwritable(s) != "" })
	return voters - len(unwritable) - (voters/2 + 1), unwritable
}

// ofWrites returns the condition of a cluster whose leader cannot commit writes.
func ofWrites(f Facts) []command.Condition {
	spare, names := f.spareVoters()
	if spare >= 0 || len(names) == 0 {
		return nil
	}
	for i, name := range names {
		s, _ := f.named(name)
		names[i] = whyUnwritable(s)
	}
	return []command.Condition{condition.WritesFail.At(condition.Cluster, "%s", strings.Join(names, ", and "))}
}

// ofContact returns the reason why the node self has no contact with a leader.
func ofContact(f Facts, self condition.Subject, own command.ReplicaStatus) []command.Condition {
	voters, missing := f.countVoters(func(s command.Server) bool {
		return s.Name != self.Name && slices.ContainsFunc(own.FaultyLinks, func(l command.FaultyLink) bool { return l.To == s.Name })
	})
	me, _ := f.named(self.Name)
	names, reason := strings.Join(missing, ", "), cmp.Or(own.Degraded, self.Name+" knows no leader")
	var c command.Condition
	switch {
	case !own.Running: // it does not try, and has a condition of its own
		return nil
	case len(f.Sites) == 0 && own.AppliedIndex == 0:
		c = condition.NotJoined.At(self, "%s", reason)
	case own.Status != command.ReplicaCutOff && (own.Edge != nil || len(f.Sites) == 0 || f.knownLeader().Leader):
		return nil
	case own.Edge != nil:
		if own.Edge.ConnectError != "" {
			reason += ": " + own.Edge.ConnectError
		}
		c = condition.SiteUnreachable.At(condition.Site(self.Site), "%s", reason)
		if path := own.Edge.Path; len(path) > 0 {
			if feeder, _ := f.named(path[len(path)-1]); feeder.Voter {
				c = condition.NoQuorum.At(condition.Cluster, "%s", reason)
			}
		}
	case voters > 0 && len(missing) == voters:
		c = condition.LearnerUnreachable.At(self, "%s reaches none of the voters (%s)", self.Name, names)
	case voters > 0 && voters-len(missing) <= voters/2:
		c = condition.NoQuorum.At(condition.Cluster, "%s cannot reach %d of %s (%s)", self.Name, len(missing), units.Plural(voters, "voter"), names)
	case !me.Voter:
		c = condition.LearnerUnreachable.At(self, "%s", reason)
	case f.knownLeader().Leader && !me.Leader:
		c = condition.VoterUnreachable.At(self, "%s", reason)
	default:
		c = condition.NoQuorum.At(condition.Cluster, "%s", reason)
	}
	return []command.Condition{lasting(c, float64(own.SecondsSinceLastSuccess))}
}

// lasting returns c with a start that lies the given number of seconds in the past, if that is positive.
func lasting(c command.Condition, seconds float64) command.Condition {
	if seconds > 0 {
		c.Since = time.Now().Add(-time.Duration(seconds * float64(time.Second))).UTC().Truncate(time.Second)
	}
	return c
}

// ofMember returns the conditions of a member. The last report of a silent one is out of date, and is ignored.
func ofMember(f Facts, at condition.Subject, s command.Server) []command.Condition {
	if s.State == command.ReplicaUnreachable {
		kind, detail := condition.LearnerUnreachable, ""
		if s.Disk.Down() {
			detail = "; its disk had " + string(s.Disk)
		}
		if s.Voter {
			kind = condition.VoterUnreachable
			if spare, _ := f.spareVoters(); spare == 0 {
				detail += "; one more failure stops writes"
			}
		}
		silence, _ := time.ParseDuration(s.LastContact) // "never" leaves the start unknown
		return []command.Condition{lasting(kind.At(at, "the leader cannot reach %s at %s%s", s.Name, s.Address, detail), silence.Seconds())}
	}
	list := OfNode(at, command.ReplicaStatus{Status: s.State, Disk: s.Disk, Problem: s.Problem, Health: s.Health, Staleness: int64(1000 * s.Lag.Seconds)})
	if s.State == command.ReplicaDiverged {
		list = append(list, condition.ReplicaDiverged.At(at, "%s", s.Degraded))
	}
	if s.Lag.Stalled > 0 {
		c := condition.ReplicationStalled.At(at, "it lacks %d of the leader's entries", s.Lag.Entries)
		if !s.Voter {
			c.Severity = command.SeverityWarning
		}
		list = append(list, lasting(c, s.Lag.Stalled))
	}
	return list
}

// ofLinks returns the faulty links of a node, except those to a member that known lists as unreachable.
// Both ends choose the same subject, which is never the leader.
func ofLinks(f Facts, own command.ReplicaStatus, known []command.Condition) (list []command.Condition) {
	for _, l := range own.FaultyLinks {
		if slices.ContainsFunc(known, func(c command.Condition) bool {
			return condition.IsUnreachable(c) && (c.Node == l.From || c.Node == l.To)
		}) {
			continue
		}
		s, at := f.named(max(l.From, l.To))
		if other, otherAt := f.named(min(l.From, l.To)); s.Leader || (s.Voter && !other.Voter) {
			at = otherAt
		}
		if at.Name != "" {
			list = append(list, condition.LinkFaulty.At(at, "%s", l.Problem))
		}
	}
	return list
}
