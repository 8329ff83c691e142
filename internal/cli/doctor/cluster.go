package doctor

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/command"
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

func (c Cluster) diagnose(r reporter) {
	if len(c.Sites) == 0 {
		r.add(Critical, "members", "start a node, or check --http-addr and --token", "no node has said who is in the cluster")
		return
	}
	c.Backups.diagnose(r)
	c.Jobs.diagnose(r)
	voters, versions := 0, map[string][]string{}
	for _, s := range c.servers() {
		versions[s.Version] = append(versions[s.Version], s.Name)
		severity := Warning
		if s.Voter {
			voters, severity = voters+1, Critical
		}
		if s.State == "unreachable" {
			r.at(s.Name).add(severity, "members", "start it, or open the way to "+s.Address, "the leader does not hear from this %s", s.Role)
		} else if s.Lag.Stalled > 0 {
			r.at(s.Name).add(severity, "lag", "read the leader's log", "it answers, but its log has not advanced for %.0f s", s.Lag.Stalled)
		}
	}
	if !hasLeader(c.Sites) {
		r.add(Critical, "quorum", "bring a majority of the voters back, or mend the line to them", "no leader is known: writes fail")
	}
	if voters < 3 || voters%2 == 0 {
		r.add(Note, "quorum", "run three or five", "of %s, %d may fail", units.Plural(voters, "voter"), (voters-1)/2)
	}
	if len(versions) > 1 {
		var each []string
		for _, v := range slices.Sorted(maps.Keys(versions)) {
			each = append(each, v+" on "+strings.Join(versions[v], ", "))
		}
		r.add(Warning, "versions", "finish the rolling upgrade", "versions differ: %s", strings.Join(each, "; "))
	}
	var first Node
	for _, n := range c.Nodes {
		if first.ClusterID == "" {
			first = n
		} else if n.ClusterID != "" && n.ClusterID != first.ClusterID {
			r.at(n.Name).add(Critical, "members", "check --http-addr, and its --join and --bootstrap-expect", "it is of another cluster than %s", first.Name)
		}
	}
	if first.ClusterID != "" && !slices.ContainsFunc(c.Nodes, func(n Node) bool { return n.Replica.TLS != nil }) {
		r.add(Note, "certificates", "start the nodes with --tls auto", "nodes talk in plain text")
	}
}

func (n Node) diagnose(r reporter) {
	if n.Unexamined != "" {
		r.add(Warning, "ports", "start it; if it runs, name its address in --http-addr, with a --token that may read it", "not examined: %s", n.Unexamined)
	}
	if n.NotReady != "" {
		r.add(Critical, "copies", "mend what stands above, or read its log", "not ready: %s", n.NotReady)
	}
	for _, l := range n.Replica.FaultyLinks {
		r.add(Warning, "links", fmt.Sprintf("check the network between %s and %s, and that both nodes run", l.From, l.To), "%s", l.Problem)
	}
	if s := n.Replica; s.Degraded != "" && n.NotReady == "" && s.Status != "paused" {
		r.add(Warning, "links", "repair the cause; until then it serves stale reads", "it is degraded: %s", s.Degraded)
	}
	if n.ClockOffset.Abs() > maxClockOffset {
		r.add(Warning, "clocks", "run NTP on both: certificates and tokens end by the clock", "its clock differs from this host's by %v", n.ClockOffset.Round(time.Second))
	}
	if n.Replica.Unguarded {
		r.add(Critical, "access", "start it with --acl", "the cluster has tokens, and this node lets everybody in")
	}
	if n.Replica.Refused != "" && n.Replica.Status != "level" { // a new node briefly rejects the leader
		r.add(Critical, "members", "read its log", "another node refuses it: %s", n.Replica.Refused)
	}
	if tls := n.Replica.TLS; tls != nil {
		diagnoseExpiry(r, tls.Expires)
		if tls.Problem != "" {
			r.add(Warning, "certificates", "check its secret, join token or files", "its certificate is not renewed: %s", tls.Problem)
		}
	}
	n.diagnoseDisk(r)
	n.diagnoseReplica(r)
	n.diagnoseLimits(r)
}

func diagnoseExpiry(r reporter, expires time.Time) {
	const remedy = "replace the files, or with --tls auto let the node reach a voter"
	switch left := time.Until(expires); {
	case expires.IsZero():
	case left <= 0:
		r.add(Critical, "certificates", remedy, "the certificate ended on %s", expires.Format(time.DateOnly))
	case left < minCertificateLife:
		r.add(Warning, "certificates", remedy, "the certificate ends in %.0f hours", left.Hours())
	}
}

const moreSpace = "free some space, or enlarge the disk"

func (n Node) diagnoseDisk(r reporter) {
	free, known := n.gauges["holdfast_disk_free_bytes"]
	switch state := n.Replica.Disk; {
	case state.Down():
		r.add(Critical, "disks", "read the kernel's log; if it stays so, replace the disk and start the node empty", "its disk has %s", state)
	case state == command.DiskFull:
		r.add(Critical, "disks", moreSpace, "its disk is full: %s are free", units.Bytes(uint64(free)))
	case state == command.DiskSlow:
		r.add(Warning, "disks", "give it a faster disk, or one of its own", "an append to its log takes %.0f ms", 1000*n.gauges["holdfast_disk_append_seconds"])
	case known && free < max(minFreeBytes, n.gauges["holdfast_store_file_bytes"]):
		r.add(Warning, "disks", moreSpace, "%s are free: little for the log and a second state file", units.Bytes(uint64(free)))
	}
}

func (n Node) diagnoseReplica(r reporter) {
	switch s, age := n.Replica, time.Duration(n.Replica.Staleness)*time.Millisecond; {
	case s.Diverged > 0:
		r.add(Critical, "copies", "it takes a new copy by itself; keep its log and report it", "its copy differs from the leader's since revision %d", s.Diverged)
	case len(s.Damaged) > 0:
		r.add(Critical, "copies", "let it reach another member, and check its disk", "its copy has %s", units.Plural(len(s.Damaged), "damaged range"))
	case s.Status == "paused":
		r.add(Warning, "lag", "holdfast replica resume --http-addr "+n.Address, "its copy is paused")
	case s.Status == "cut-off":
		r.add(Warning, "lag", "mend its line to the voters", "it is cut off from the leader")
	case age > maxStaleness:
		r.add(Warning, "lag", "check its line, --wan-rate and --catchup-rate", "its copy may be %s old", units.Span(age))
	}
}

func (n Node) diagnoseLimits(r reporter) {
	open, most := n.gauges["process_open_fds"], n.gauges["process_max_fds"]
	if most > 0 && (most < minOpenFiles || open > maxOpenFilesUsed*most) {
		r.add(Warning, "limits", "raise LimitNOFILE (ulimit -n)", "it may open %.0f files and connections, and has %.0f open", most, open)
	}
	if space := n.gauges["process_virtual_memory_max_bytes"]; space > 0 && space < minAddressSpace {
		r.add(Warning, "limits", "leave LimitAS (ulimit -v) unlimited", "it has only %s of address space to map its state", units.Bytes(uint64(space)))
	}
}
