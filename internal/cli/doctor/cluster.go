package doctor

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
	"github.com/holdfast-db/holdfast/internal/util/units"
)

// Thresholds for findings. They match those of the alerting rules, where a rule exists.
const (
	maxClockOffset     = 5 * time.Second
	maxStaleness       = 30 * time.Second
	minCertificateLife = 7 * 24 * time.Hour
	minFreeBytes       = 1 << 30
	minOpenFiles       = 8192
	maxOpenFilesUsed   = 0.6 // a node rejects clients at 0.75
	minAddressSpace    = 128 << 30
)

const portRemedy = "bring the address up or repair the file on the node's host, or correct the flag and restart the node"

// addProblem reports a node's command.ReplicaStatus.Problem.
func (r reporter) addProblem(problem string) {
	if problem = r.addBackupProblem(problem); problem == "" {
		return
	}
	if strings.HasPrefix(problem, command.GetsNoUpdates) {
		r.add(Critical, "disks", "make sure that the learner's disk accepts writes and has room; it then recovers by itself, so keep its data directory", "%s", problem)
		return
	}
	if strings.Contains(problem, command.MayAcceptDeletedToken) {
		r.add(Warning, "access", "restore the node's link, repair its disk, and resume it if it is paused", "%s", problem)
		return
	}
	if strings.Contains(problem, command.MayHaveLostChanges) {
		r.add(Warning, "copies", "run holdfast backup journal recover on each set-aside-*.jsonl in the node's data directory, then move the set-aside files away", "%s", problem)
		return
	}
	if problem == command.NoRoomForCopy {
		r.add(Warning, "disks", moreSpace, "the node has %s", problem)
		return
	}
	r.add(Warning, "ports", portRemedy, "%s", problem)
}

func (c Cluster) diagnose(r reporter) {
	c.Edges.WithoutSubset = slices.DeleteFunc(slices.Clone(c.Edges.WithoutSubset), func(site string) bool { return slices.Contains(c.Access.Lost.KeyLimited, site) })
	c.diagnoseForeignNodes(r)
	c.diagnoseDroppedNodes(r)
	c.Edges.diagnose(r)
	c.Readmissions.diagnose(r)
	c.diagnoseRotation(r)
	c.Lockouts.diagnose(r, c.Nodes)
	if c.atEdges() {
		r.add(Note, "members", "to check the rest of the cluster, set --http-addr to a voter or a learner", "only edges responded, so the members and the other sites were not checked")
		return
	}
	if len(c.Sites) == 0 {
		if slices.ContainsFunc(c.Nodes, func(n Node) bool { return n.denied }) {
			return // the cluster may be healthy, and the node's own finding names the cause
		}
		if slices.ContainsFunc(c.Nodes, func(n Node) bool { return strings.Contains(n.NotReady, command.StartedWithoutData) }) {
			r.add(Critical, "members", `mount their data volumes and restart them, or start the voters that have data; if it is lost, see "Disaster recovery" in the manual`,
				"voters have started without their data, and wait for the cluster that has already formed")
			return
		}
		if waiting := slices.DeleteFunc(slices.Clone(c.Nodes), func(n Node) bool { return !c.isJoining(n) }); len(waiting) > 0 {
			for _, n := range waiting {
				r.at(cmp.Or(n.Name, n.Address)).add(Critical, "members", "start the other voters, and check --join and --bootstrap-expect", "the node is not a member of a cluster yet: %s", n.NotReady)
			}
			return
		}
		r.add(Critical, "members", "start a node, or check --http-addr and --token; this is expected before the cluster's first start", "cannot get the list of members from any node")
		return
	}
	c.Backups.diagnose(r)
	c.Jobs.diagnose(r)
	c.Placeholders.diagnose(r)
	c.Quotas.diagnose(r)
	c.Rollouts.diagnose(r)
	c.Usage.diagnose(r)
	c.Logins.diagnose(r)
	c.diagnoseAccess(r)
	c.diagnoseLifetimes(r)
	voters, versions := 0, map[string][]string{}
	for _, s := range c.servers() {
		versions[s.Version] = append(versions[s.Version], s.Name)
		severity := Warning
		if s.Voter {
			voters, severity = voters+1, Critical
		}
		if s.Problem != "" && !slices.ContainsFunc(c.Nodes, func(n Node) bool {
			return n.Name == s.Name && (n.Replica.Problem != "" || n.Replica.Disk == command.DiskFailed)
		}) {
			r.at(s.Name).addProblem(s.Problem)
		}
		if c.isCutOff(s.Name) {
			continue // diagnoseCutOff reports it
		}
		if slices.ContainsFunc(c.Nodes, func(n Node) bool { return n.Name == s.Name && n.awaitsNewCopy() }) {
			continue // the node is running, and has a finding of its own
		}
		if s.State == "unreachable" && s.Voter {
			r.at(s.Name).add(severity, "members", "start the node, or check that the leader can reach "+s.Address+`; if its disk is lost, see "Replace a node or its disk" in the manual`,
				"the leader cannot reach this %s%s%s", s.Role, c.toleranceWarning(), c.linkCause(s.Name))
		} else if s.State == "unreachable" {
			r.at(s.Name).add(severity, "members", "start the node, or check that the leader can reach "+s.Address, "the leader cannot reach this %s%s", s.Role, c.linkCause(s.Name))
		} else if s.Lag.Stalled > 0 {
			r.at(s.Name).add(severity, "lag", "read the leader's log", "the node responds, but its Raft log has not advanced for %.0f s", s.Lag.Stalled)
		}
	}
	c.diagnoseCutOff(r)
	if down, lost := c.lostQuorum(); lost {
		r.add(Critical, "quorum", "start these voters; if they are running, repair the network link to them; if the home site is lost for good, see holdfast operator promote-site --help",
			"no leader is known, so writes fail: %d of %s cannot be reached (%s)", len(down), units.Plural(voters, "voter"), strings.Join(down, ", "))
	} else if !hasLeader(c.Sites) {
		r.add(Critical, "quorum", "start a majority of the voters, or repair the link to them", "no leader is known, so writes fail")
	}
	if voters < 3 {
		r.add(Note, "quorum", "run three or five voters", "with %s, the cluster cannot survive the loss of a voter", units.Plural(voters, "voter"))
	} else if voters%2 == 0 {
		r.add(Note, "quorum", "run three or five voters", "with %d voters, the cluster tolerates the loss of only %d, as it would with %d", voters, (voters-1)/2, voters-1)
	}
	if len(versions) > 1 {
		r.add(Warning, "versions", "finish the rolling upgrade", "versions differ: %s", describeValues(versions))
	}
	var first Node
	for _, n := range c.Nodes {
		if first.ClusterID == "" {
			first = n
		} else if n.ClusterID != "" && n.ClusterID != first.ClusterID {
			r.at(n.Name).add(Critical, "members", "check --http-addr, and the node's --join and --bootstrap-expect", "the node belongs to a different cluster than %s", first.Name)
		}
	}
	if first.ClusterID != "" && !slices.ContainsFunc(c.Nodes, func(n Node) bool { return n.Replica.TLS != nil }) {
		r.add(Note, "certificates", "start the nodes with --tls auto", "traffic between nodes is not encrypted")
	} else {
		c.diagnosePlainMembers(r)
	}
}

// diagnosePlainMembers names the members and edges without TLS in a cluster in which other nodes have it.
func (c Cluster) diagnosePlainMembers(r reporter) {
	versions := map[string]bool{}
	for _, s := range c.servers() {
		versions[s.Version] = true
		if s.TLS == command.TLSUnused || slices.ContainsFunc(c.Nodes, func(n Node) bool { return n.Name == s.Name && n.ClusterID != "" && n.Replica.TLS == nil }) {
			r.at(s.Name).add(Warning, "certificates", "restart the node with --tls, and check that holdfast operator tls then shows required",
				"the node does not use TLS, although others do; unless TLS is required, any host that reaches a peer port can join and read all data")
		}
	}
	var plain []string
	for _, e := range c.Edges.All {
		if e.Connected() && !e.TLS && !e.Older && len(versions) <= 1 { // older upstreams do not report TLS
			plain = append(plain, e.Name)
		}
	}
	if plain != nil && slices.ContainsFunc(c.Nodes, func(n Node) bool { return n.Replica.TLS != nil }) {
		r.add(Warning, "certificates", "restart them with --tls, and check that holdfast operator tls then shows required",
			"the cluster does not start to require TLS until these connected edges are seen with it: %s", cliutil.Some(plain, maxNamed))
	}
}

// diagnoseLifetimes reports if the lifetime of a certificate depends on the node that issues it.
func (c Cluster) diagnoseLifetimes(r reporter) {
	lifetimes := map[string][]string{}
	for _, n := range c.Nodes {
		if tls := n.Replica.TLS; tls != nil && tls.Lifetime != "" {
			lifetimes[tls.Lifetime] = append(lifetimes[tls.Lifetime], n.Name)
		}
	}
	if len(lifetimes) > 1 {
		r.add(Warning, "certificates", "give every node that has the cluster secret the same --tls-cert-lifetime",
			"nodes issue certificates with different lifetimes, so any site may get the shortest: %s", describeValues(lifetimes))
	}
}

// describeValues lists each value with the names of the nodes that have it.
func describeValues(nodes map[string][]string) string {
	var each []string
	for _, v := range slices.Sorted(maps.Keys(nodes)) {
		each = append(each, v+" on "+strings.Join(nodes[v], ", "))
	}
	return strings.Join(each, "; ")
}

func (n Node) diagnose(r reporter) {
	switch {
	case n.denied:
		r.add(Warning, "access", "set --token or HOLDFAST_TOKEN to a token that has agent read and operator read permission", "doctor is not allowed to inspect this node: %s", n.Unexamined)
	case n.plainPort != nil:
		r.add(Warning, "ports", n.plainPort.remedy, "cannot check the node: %s", n.Unexamined)
	case n.Unexamined != "":
		r.add(Warning, "ports", "start the node; if it is running, add its address to --http-addr", "cannot check the node: %s", n.Unexamined)
	}
	n.diagnoseEdgeLink(r)
	n.diagnoseAvailability(r)
	if n.Replica.ClockProblem != "" {
		r.add(Warning, "clocks", "set the clock that is wrong, and run NTP on its host", "%s", n.Replica.ClockProblem)
	} else if n.ClockOffset.Abs() > maxClockOffset {
		r.add(Warning, "clocks", "run NTP on both hosts, because the expiry of certificates and tokens depends on the clock", "the node's clock differs from this host's by %v", n.ClockOffset.Round(time.Second))
	}
	if n.Replica.Problem != "" {
		r.addProblem(n.Replica.Problem)
	}
	if keys := n.Replica.UnprotectedKeys; keys != "" {
		r.add(Warning, "locks", "stop their earlier holders; this warning ends an hour after the report", "these locks were acquired in lost writes and reported too late, so they may have two holders: %s", keys)
	}
	if rival := n.Replica.Rival; rival != nil {
		r.add(Critical, "members", "choose the site to keep, stop the nodes that follow the other, and run holdfast rejoin for each of them",
			"two sites were promoted independently: %s has recently reported %s as the home site, at revision %d", rival.Node, rival.Home, rival.Revision)
	}
	if names := n.Replica.UnheardJournals; names != "" {
		r.add(Warning, "locks", command.UnheardJournalsRemedy, "%s: %s", command.UnheardJournals, names)
	}
	if n.Replica.LocksUnknown {
		r.add(Warning, "locks", command.UnknownLocksRemedy, "%s", command.UnknownLocks)
	}
	if lost := n.Replica.UnreachedRevision; lost > 0 {
		r.add(Critical, "locks", fmt.Sprintf("run holdfast operator advance-revision --after-rev %d, or holdfast operator lock-pause end if the cluster never had that revision", lost),
			"a witness reports the lost revision %d, which exceeds the limits for automatic jumps, so fencing tokens may go back", lost)
	}
	const endPause = "stop the earlier holders, and run holdfast operator lock-pause end"
	switch left := time.Duration(n.Replica.LocksPaused) * time.Millisecond; {
	case left > 0 && !command.IsIndefinite(left):
		r.add(Warning, "locks", command.LockPauseRemedy+"; if the leader's log names sessions without a TTL, do not wait, but run holdfast backup journal recover or holdfast operator lock-pause indefinite",
			"%s", command.DescribeLockPause(left))
	case left > 0 && !n.Replica.LocksWithheld:
		r.add(Warning, "locks", endPause, "%s on any key until an operator ends the pause, because %s", command.LocksPaused, command.LockPauseReason)
	}
	if n.Replica.LocksWithheld {
		r.add(Warning, "locks", endPause, "%s on %s until an operator ends the pause, because %s",
			command.LocksPaused, cmp.Or(n.Replica.WithheldKeys, "some keys (a token that may read all keys shows them)"), command.LockPauseReason)
	}
	if n.Replica.Unguarded {
		r.add(Critical, "access", "restart the node with --acl", "the cluster uses ACLs, but this node allows all reads")
	}
	if n.Replica.Refused != "" && n.Replica.Status != "level" { // a new node briefly rejects the leader
		r.add(Critical, "members", "read the node's log", "another node rejects this node: %s", n.Replica.Refused)
	}
	n.diagnoseCertificate(r)
	n.diagnoseDisk(r)
	n.diagnoseReplica(r)
	n.diagnoseLimits(r)
}

func (n Node) diagnoseCertificate(r reporter) {
	tls := n.Replica.TLS
	if tls == nil {
		return
	}
	if tls.Invalid {
		r.add(Critical, "certificates", "check the node's clock; if it is right, replace the certificate files, or with --tls auto run holdfast operator readmit at a voter", "%s", tls.Problem)
		return
	}
	if n.Replica.ClockProblem == "" { // otherwise this host's clock may be the wrong one
		diagnoseExpiry(r, tls.Expires)
	}
	if strings.Contains(tls.Problem, command.RetiredSecret) {
		r.add(Warning, "certificates", "correct the node's cluster secret file", "%s", tls.Problem)
	} else if tls.Problem != "" {
		r.add(Warning, "certificates", "check the node's cluster secret, join token or certificate files", "cannot renew the certificate: %s", tls.Problem)
	}
}

func diagnoseExpiry(r reporter, expires time.Time) {
	const remedy = "replace the certificate files; with --tls auto, make sure that the node can reach a voter"
	switch left := time.Until(expires); {
	case expires.IsZero():
	case left <= 0:
		r.add(Critical, "certificates", remedy, "the certificate expired on %s", expires.Format(time.DateOnly))
	case left < minCertificateLife:
		r.add(Warning, "certificates", remedy, "the certificate expires in %.0f hours", left.Hours())
	}
}

const moreSpace = "free some space, or enlarge the disk"

func (n Node) diagnoseDisk(r reporter) {
	free, known := n.gauges["holdfast_disk_free_bytes"]
	minFree, _ := minimums(n.isEdge())
	need := "the Raft log and a state transfer"
	if n.isEdge() {
		need = "a second copy of the replica while the edge synchronizes"
	}
	switch state := n.Replica.Disk; {
	case n.awaitsNewCopy():
		r.add(Critical, "copies", "make sure that the learner can reach the voters and has room for a second copy; it then recovers by itself, so keep its data directory",
			"the learner is replacing its corrupt or outdated replica, and gets no updates until then")
	case state == command.DiskFailed && n.Replica.Mode == "learner":
		r.add(Critical, "disks", "read the node's log and the kernel log; the learner recovers by itself once its disk and its link work, so keep its data directory while its site is cut off", "the disk has %s", state)
	case state.Down():
		r.add(Critical, "disks", "read the kernel log; if the disk does not recover, replace it and start the node with an empty data directory"+command.KeepDataDir, "the disk has %s", state)
	case state == command.DiskFull:
		r.add(Critical, "disks", moreSpace, "the disk is full: %s are free", units.Bytes(uint64(free)))
	case state == command.DiskSlow:
		r.add(Warning, "disks", "move the data directory to a faster or dedicated disk", "the disk is slow: an append to the Raft log takes %.0f ms", 1000*n.gauges["holdfast_disk_append_seconds"])
	case n.Replica.Problem == command.NoRoomForCopy: // addProblem reports it
	case known && free < max(float64(minFree), n.gauges["holdfast_store_file_bytes"]):
		r.add(Warning, "disks", moreSpace, "only %s are free, which may be too little for %s", units.Bytes(uint64(free)), need)
	}
}

func (n Node) diagnoseReplica(r reporter) {
	switch s, age := n.Replica, time.Duration(n.Replica.Staleness)*time.Millisecond; {
	case s.Diverged > 0:
		r.add(Critical, "copies", "the node repairs itself with a full state transfer; unless the voters were rolled back, keep its log and report the bug", "the replica has diverged from the leader's at revision %d", s.Diverged)
	case len(s.Damaged) > 0:
		r.add(Critical, "copies", "make sure that the node can reach another member to repair it, and check the disk", "the replica has %s", units.Plural(len(s.Damaged), "corrupt range"))
	case s.Status == "paused":
		r.add(Warning, "lag", "run holdfast replica resume --http-addr "+n.Address, "replication is paused")
	case s.Status == "cut-off":
		r.add(Warning, "lag", "repair the link to the voters", "the node is cut off from the leader")
	case age > maxStaleness:
		r.add(Warning, "lag", "check the link, --wan-rate and --catchup-rate", "the replica may be up to %s stale", units.Span(age))
	}
}

func (n Node) diagnoseLimits(r reporter) {
	open, most := n.gauges["process_open_fds"], n.gauges["process_max_fds"]
	if _, minOpen := minimums(n.isEdge()); most > 0 && (most < float64(minOpen) || open > maxOpenFilesUsed*most) {
		r.add(Warning, "limits", "raise LimitNOFILE (ulimit -n)", "the limit on open files and connections is %.0f, and %.0f are open", most, open)
	}
	if space := n.gauges["process_virtual_memory_max_bytes"]; space > 0 && space < minAddressSpace && !n.isEdge() {
		r.add(Warning, "limits", "set LimitAS (ulimit -v) to unlimited", "the node has only %s of address space to map its state file", units.Bytes(uint64(space)))
	}
}

// awaitsNewCopy reports whether n is a learner that serves its old replica until it has fetched a new one.
func (n Node) awaitsNewCopy() bool {
	return n.Replica.Disk == command.DiskFailed && strings.Contains(n.Replica.Degraded, command.AwaitsNewCopy)
}
