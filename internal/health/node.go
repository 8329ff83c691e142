package health

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/condition"
	"github.com/holdfast-db/holdfast/internal/util/units"
)

const (
	maxReplicaAge      = 30 * time.Second
	minCertificateLife = 7 * 24 * time.Hour
)

// OfNode returns the conditions that a node's status shows. It leaves a lost link to the rules of the cluster.
func OfNode(self condition.Subject, s command.ReplicaStatus) []command.Condition {
	var own []command.Condition
	if s.Health != nil {
		own = s.Health.Conditions
	} else {
		own = condition.OfProblemText(self, s.Problem, s.Degraded)
	}
	return condition.Merge(own, slices.Concat(ofNodeDisk(self, s), ofNodeReplica(self, s), ofCertificate(self, s.TLS), ofLockPauses(s), ofOutsiders(self, s)))
}

func ofNodeDisk(self condition.Subject, s command.ReplicaStatus) (list []command.Condition) {
	switch {
	case s.Disk.Down():
		list = append(list, condition.DiskFailed.At(self, "the disk has %s", s.Disk))
	case s.Disk == command.DiskFull:
		list = append(list, condition.DiskFull.At(self, "the free space is below the node's reserve"))
	case s.Disk == command.DiskSlow:
		list = append(list, condition.DiskSlow.At(self, "appends to the Raft log take too long"))
	}
	return list
}

func ofNodeReplica(self condition.Subject, s command.ReplicaStatus) (list []command.Condition) {
	if s.Unguarded {
		list = append(list, condition.ACLsIgnored.At(self, "it allows all reads"))
	}
	if s.ClockProblem != "" {
		list = append(list, condition.ClockWrong.At(self, "%s", s.ClockProblem))
	}
	if s.Refused != "" && s.Status != command.ReplicaCaughtUp { // a new node briefly rejects the leader
		list = append(list, condition.NodeRefused.At(self, "%s", s.Refused))
	}
	switch {
	case s.Status == command.ReplicaFenced:
		list = append(list, condition.FencedNode.At(self, "another site has become the home site"))
	case s.Diverged > 0:
		list = append(list, condition.ReplicaDiverged.At(self, "it differs at revision %d", s.Diverged))
	case len(s.Damaged) > 0:
		list = append(list, condition.ReplicaCorrupt.At(self, "it has %s", units.Plural(len(s.Damaged), "corrupt range")))
	case s.Status == command.ReplicaPaused:
		list = append(list, condition.ReplicationPaused.At(self, "an operator has paused it"))
	case s.Status == command.ReplicaCutOff, s.Mode == string(command.RoleEdge): // an edge's upstream judges its staleness
	case s.Staleness > maxReplicaAge.Milliseconds():
		list = append(list, condition.ReplicaStale.At(self, "it may be more than %v behind the leader", maxReplicaAge))
	case s.Degraded != "":
		list = append(list, condition.Degraded.At(self, "%s", s.Degraded))
	}
	return list
}

// ofCertificate returns the conditions of a node's certificate. tls may be nil.
func ofCertificate(self condition.Subject, tls *command.TLSState) (list []command.Condition) {
	if tls == nil {
		return nil
	}
	if tls.Invalid {
		return append(list, condition.CertificateInvalid.At(self, "%s", tls.Problem))
	}
	if tls.Problem != "" {
		list = append(list, condition.CertificateNotRenewed.At(self, "%s", tls.Problem))
	}
	if !tls.Expires.IsZero() && time.Until(tls.Expires) < minCertificateLife {
		list = append(list, condition.CertificateExpiring.At(self, "it is valid until %s; %s",
			tls.Expires.UTC().Format(time.RFC3339), cmp.Or(tls.Problem, "it has not been renewed yet")))
	}
	return list
}

func ofLockPauses(s command.ReplicaStatus) (list []command.Condition) {
	switch left := time.Duration(s.LocksPaused) * time.Millisecond; {
	case left > 0 && !command.IsIndefinite(left):
		list = append(list, condition.LocksPaused.At(condition.Cluster, "the pause lasts for another %v", left.Round(time.Second)))
	case left > 0 && !s.LocksWithheld:
		list = append(list, condition.LocksPaused.At(condition.Cluster, "no locks are granted on any key until an operator ends the pause"))
	}
	if s.LocksWithheld {
		list = append(list, condition.LocksWithheld.At(condition.Cluster, "no locks are granted on %s", cmp.Or(s.WithheldKeys, "some keys")))
	}
	if s.LocksUnknown {
		list = append(list, condition.LocksUnknown.At(condition.Cluster, "%s", command.UnknownLocks))
	}
	if s.UnprotectedKeys != "" {
		list = append(list, condition.LocksUnprotected.At(condition.Cluster, "the locks are %s", s.UnprotectedKeys))
	}
	if s.UnheardJournals != "" {
		list = append(list, condition.JournalsUnheard.At(condition.Cluster, "it has not heard from %s", s.UnheardJournals))
	}
	if s.UnreachedRevision > 0 {
		list = append(list, condition.RevisionUnreached.At(condition.Cluster, "a witness reports the lost revision %d", s.UnreachedRevision))
	}
	return list
}

// ofOutsiders returns the conditions of the nodes that contact a member without belonging to its cluster.
func ofOutsiders(self condition.Subject, s command.ReplicaStatus) (list []command.Condition) {
	named := func(name string) condition.Subject {
		if site, node, ok := strings.Cut(name, "/"); ok {
			return condition.Node(node, site)
		}
		return condition.Node(name, "")
	}
	if r := s.Rival; r != nil {
		list = append(list, condition.CompetingHome.At(condition.Site(r.Home),
			"%s has recently reported %s as the home site, at revision %d", r.Node, r.Home, r.Revision))
	}
	for _, name := range s.FencedNodes {
		list = append(list, condition.FencedNode.At(named(name), "it has contacted the new home site"))
	}
	for _, name := range s.DroppedNodes {
		list = append(list, condition.DroppedNode.At(named(name), "it keeps contacting %s", self.Name))
	}
	for _, n := range s.ForeignNodes {
		list = append(list, condition.ForeignNode.At(condition.Node(n.Name, n.Site), "%s has recently rejected it", self.Name))
	}
	return list
}
