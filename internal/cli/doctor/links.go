package doctor

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/holdfast-db/holdfast/command"
)

// isCutOff reports whether the cluster has a leader, and the named member responds to doctor but
// has lost its link to that leader.
func (c Cluster) isCutOff(name string) bool {
	return hasLeader(c.Sites) && slices.ContainsFunc(c.Nodes, func(n Node) bool {
		return n.Name == name && n.Replica.Status == "cut-off" && n.Replica.Refused == ""
	})
}

// diagnoseCutOff reports the members that are cut off, with one finding for each site.
func (c Cluster) diagnoseCutOff(r reporter) {
	for _, site := range c.Sites {
		var names []string
		severity, tolerance := Warning, ""
		for _, s := range site.Servers {
			if !c.isCutOff(s.Name) {
				continue
			}
			names = append(names, s.Name)
			if s.Voter {
				severity, tolerance = Critical, c.toleranceWarning()
			} else if slices.ContainsFunc(c.Nodes, func(n Node) bool { return n.isAt(s) && n.NotReady != "" }) {
				severity = Critical
			}
		}
		if len(names) == 0 {
			continue
		}
		subject := "the node is"
		if len(names) > 1 {
			subject = "these nodes at " + site.Name + " are"
		}
		r.at(strings.Join(names, ", ")).add(severity, "links", "repair the link to the voters; meanwhile, only stale reads work there",
			"%s cut off from the leader%s%s", subject, tolerance, c.linkCause(names[0]))
	}
}

// linkCause returns a clause to append to a finding that describes one faulty link of the named
// member, or "" if no node reports one.
func (c Cluster) linkCause(name string) string {
	for _, n := range c.Nodes {
		for _, l := range n.Replica.FaultyLinks {
			if l.From == name || l.To == name {
				return ": " + l.Problem
			}
		}
	}
	return ""
}

// blames reports whether n gives the link as its reason for being degraded or not ready.
func (n Node) blames(l command.FaultyLink) bool {
	return l.Problem != "" && strings.Contains(cmp.Or(n.NotReady, n.Replica.Degraded), l.Problem)
}

// dropRepeatedLinks removes the repeated reports of a faulty link, which both of its ends may see
// in both directions. A node that blames the link keeps its report.
func dropRepeatedLinks(nodes []Node) {
	ends := func(l command.FaultyLink) [2]string { return [2]string{min(l.From, l.To), max(l.From, l.To)} }
	reported := map[[2]string]bool{}
	for _, n := range nodes {
		for _, l := range n.Replica.FaultyLinks {
			reported[ends(l)] = reported[ends(l)] || n.blames(l)
		}
	}
	for i := range nodes {
		n := &nodes[i]
		n.Replica.FaultyLinks = slices.DeleteFunc(n.Replica.FaultyLinks, func(l command.FaultyLink) bool {
			repeated := reported[ends(l)] && !n.blames(l)
			reported[ends(l)] = true
			return repeated
		})
	}
}

// diagnoseAvailability reports faulty links, and a node that is degraded or not ready. A link that
// the node blames for that is part of the same finding.
func (n Node) diagnoseAvailability(r reporter) {
	remedy := ""
	for _, l := range n.Replica.FaultyLinks {
		check := fmt.Sprintf("check the network between %s and %s, and that both nodes are running", l.From, l.To)
		if n.blames(l) {
			remedy = cmp.Or(remedy, check)
		} else {
			r.add(Warning, "links", check, "%s", l.Problem)
		}
	}
	if s := n.Replica; n.NotReady != "" {
		r.add(Critical, "copies", cmp.Or(remedy, "fix the findings above, or read the node's log"), "not ready: %s", n.NotReady)
	} else if s.Degraded != "" && s.Status != "paused" {
		r.add(Warning, "links", cmp.Or(remedy, "read the node's log")+"; meanwhile, the node serves stale reads", "the node is degraded: %s", s.Degraded)
	}
}
