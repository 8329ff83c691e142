package doctor

import (
	"cmp"
	"errors"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/condition"
)

const maxClockOffset = 5 * time.Second

// diagnoseConnections reports the problems in contacting the nodes, unless a listed condition explains them.
func (c Cluster) diagnoseConnections(r *report, listed []command.Condition) {
	noQuorum := slices.ContainsFunc(listed, condition.NoQuorum.Is)
	votersDown := noQuorum || c.diagnoseSilentVoters(r)
	recovered := len(c.Sites) > 0 && slices.ContainsFunc(c.Nodes, func(n Node) bool { return n.epoch > 1 })
	var first Node
	for _, n := range c.Nodes {
		name := cmp.Or(n.Name, n.Address)
		own := slices.DeleteFunc(slices.Clone(listed), func(l command.Condition) bool {
			return l.Severity == note || (l.Node != name && l.Subject != n.site)
		})
		switch {
		case n.silent && ((votersDown && c.mayVote(n)) || c.isListedAsDown(listed, name)):
		case n.silent && n.Name == "" && recovered: // admin.env still lists the lost voters
			r.add(unusedAddress, name, "%s", n.Unexamined)
		case errors.Is(n.err, command.ErrForbidden):
			r.add(denied, name, "%s", n.Unexamined)
		case n.Unexamined != "" && n.NotReady == "":
			k := notChecked
			k.Remedy = cmp.Or(connectionRemedy(n.err), k.Remedy)
			r.add(k, name, "%s", n.Unexamined)
		}
		if n.NotReady != "" && (n.Unexamined != "" || (len(own) == 0 && !noQuorum)) {
			// A node without data cannot check tokens, so only its /readyz responds.
			k := notServing
			if known := condition.OfProblemText(condition.Named(name), "", n.NotReady); len(known) > 0 {
				k = *condition.KindOf(known[0])
			}
			r.add(k, name, "%s", n.NotReady)
		}
		if n.ClockOffset.Abs() > maxClockOffset && !slices.ContainsFunc(own, condition.ClockWrong.Is) {
			r.add(clockDiffers, name, "the difference is %v", n.ClockOffset.Round(time.Second))
		}
		if first.ClusterID == "" {
			first = n
		} else if n.ClusterID != "" && n.ClusterID != first.ClusterID && !slices.ContainsFunc(own, condition.ForeignNode.Is) {
			r.add(otherCluster, name, "its cluster is not that of %s", first.Name)
		}
	}
}

// isListedAsDown reports whether a condition says that the named member, or its whole site, is unreachable.
func (c Cluster) isListedAsDown(listed []command.Condition, name string) bool {
	site := slices.IndexFunc(c.Sites, func(s command.Site) bool {
		return slices.ContainsFunc(s.Servers, func(m command.Server) bool { return m.Name == name })
	})
	return slices.ContainsFunc(listed, func(l command.Condition) bool {
		nodeDown := l.Node == name && condition.IsUnreachable(l)
		siteDown := site >= 0 && l.Site == c.Sites[site].Name && condition.SiteUnreachable.Is(l)
		return nodeDown || siteDown
	})
}

// mayVote reports whether n is a voter, or could be one because no node has listed the members.
func (c Cluster) mayVote(n Node) bool {
	return len(c.Sites) == 0 || slices.Contains(c.voters(), n.Name)
}

// diagnoseSilentVoters adds one finding, and returns true, if no voter responds and no other node hears from a leader.
func (c Cluster) diagnoseSilentVoters(r *report) bool {
	var failures []string
	remedy := ""
	for _, n := range c.Nodes {
		if !c.mayVote(n) {
			continue
		}
		if !n.silent {
			return false
		}
		failures, remedy = append(failures, cmp.Or(n.Name, n.Address)+": "+n.Unexamined), cmp.Or(remedy, connectionRemedy(n.err))
	}
	if c.bestInformed() >= 0 {
		return false
	}
	k := noVoter
	if len(c.Sites) == 0 {
		k.Summary = "no node responds at the given addresses"
	}
	k.Remedy = cmp.Or(remedy, "start these nodes, or check --http-addr and the network; "+k.Remedy)
	r.add(k, condition.Cluster.Name, "%s", strings.Join(failures, "; "))
	return true
}

// connectionRemedy returns the remedy for an error that shows more than that a node is down, or else "".
func connectionRemedy(err error) string {
	if plain, ok := errors.AsType[*plainPortError](err); ok {
		return plain.remedy
	}
	if op, ok := errors.AsType[*net.OpError](err); ok && op.Op == "dial" {
		return ""
	}
	return cliutil.Remedy(err)
}
