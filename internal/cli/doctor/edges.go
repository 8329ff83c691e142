package doctor

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
	"github.com/holdfast-db/holdfast/internal/util/units"
)

// The thresholds for edges, which have no Raft log and serve few clients.
const (
	minEdgeFreeBytes = 64 << 20
	minEdgeOpenFiles = 1024
)

// maxNamed is the number of edges or sites that a finding names.
const maxNamed = 5

// omitted replaces a text that may contain key names.
const omitted = "(omitted)"

// Edges describes the cluster's edges, as the members report them. It omits their prefixes and
// problem texts, which may contain key names.
type Edges struct {
	// Unexamined is the reason why the edges could not be listed.
	Unexamined string         `json:",omitempty"`
	All        []command.Edge `json:",omitempty"`
	// Silent lists the members that did not report the edges that they feed.
	Silent []string `json:",omitempty"`
	// WithoutSubset lists the sites whose edges hold all keys.
	WithoutSubset []string `json:",omitempty"`
	// WithoutKeys lists the sites whose edges hold no keys, unless a policy with the site's own name says so.
	WithoutKeys []string `json:",omitempty"`
	// LostPrefixes lists the sites whose edges serve prefixes whose grant a recovery has lost.
	LostPrefixes []string `json:",omitempty"`
}

// fetch asks the node n for the edges. An edge knows only its own site's policy, so it is asked
// only about that site.
func (e *Edges) fetch(ctx context.Context, dial Dial, n Node) error {
	c, err := dial(n.Address)
	if err != nil {
		return err
	}
	defer c.Close()
	var filter client.EdgeFilter
	if n.isEdge() {
		filter.Site = n.site
	}
	list, _, err := c.Edges(ctx, filter)
	if err != nil || len(list.Edges) == 0 {
		return err
	}
	e.All, e.Silent = list.Edges, list.Silent
	for i := range e.All {
		if strings.Contains(e.All[i].Problem, command.IgnoresACLs) {
			e.All[i].Problem = command.IgnoresACLs
		} else if strings.Contains(e.All[i].Problem, command.EdgeKeepsLostPrefixes) {
			e.All[i].Problem, e.LostPrefixes = command.EdgeKeepsLostPrefixes, append(e.LostPrefixes, e.All[i].Site)
		} else if e.All[i].Problem != "" {
			e.All[i].Problem = omitted
		}
	}
	e.LostPrefixes = slices.Compact(e.LostPrefixes)
	policies, _, err := c.SitePolicies(ctx, client.Stale())
	if err != nil {
		return err
	}
	for _, edge := range e.All {
		atHome := slices.ContainsFunc(n.sites, func(s command.Site) bool { return s.Home && s.Name == edge.Site })
		switch policy := policies.Select(edge.Site, edge.Labels); {
		case atHome, slices.Contains(e.LostPrefixes, edge.Site):
		case policy.Subset(edge.Site).Covers(""):
			e.WithoutSubset = append(e.WithoutSubset, edge.Site)
		case policy.NoKeys && policy.Site != edge.Site:
			e.WithoutKeys = append(e.WithoutKeys, edge.Site)
		}
	}
	e.WithoutSubset, e.WithoutKeys = slices.Compact(e.WithoutSubset), slices.Compact(e.WithoutKeys)
	return nil
}

// edgeTroubles holds the names of the edges or sites that each cause affects.
type edgeTroubles struct {
	unreachableSites, splitSites     []string
	unreachable, lagging, troubled   []string
	unknownStaleness, cloned, paused []string
	// unheardSites are unreachable, and no running member has had contact with them.
	unheardSites []string
}

func (e Edges) troubles() (t edgeTroubles) {
	var sites []string
	isEdge, reachable, links := map[string]bool{}, map[string]bool{}, map[string]int{}
	heard := map[string]bool{}
	for _, edge := range e.All {
		sites, isEdge[edge.Name] = append(sites, edge.Site), true
		reachable[edge.Site] = reachable[edge.Site] || edge.Connected()
		heard[edge.Site] = heard[edge.Site] || edge.LastContact >= 0
	}
	for _, edge := range e.All {
		switch connected := edge.Connected(); {
		case edge.Cloned:
			t.cloned = append(t.cloned, edge.Name)
		case edge.State == command.EdgePaused:
			t.paused = append(t.paused, edge.Name)
		case !connected && reachable[edge.Site]:
			t.unreachable = append(t.unreachable, edge.Name)
		case !connected, edge.Problem == command.EdgeKeepsLostPrefixes:
		case edge.Problem != "":
			t.troubled = append(t.troubled, edge.Name)
		case edge.Staleness < 0:
			t.unknownStaleness = append(t.unknownStaleness, edge.Name)
		case edge.Staleness > maxStaleness.Seconds():
			t.lagging = append(t.lagging, edge.Name)
		}
		if edge.Connected() && edge.State != command.EdgePaused && !edge.Cloned && edge.Upstream != "" && !isEdge[edge.Upstream] {
			links[edge.Site]++
		}
	}
	for _, site := range slices.Compact(sites) {
		if !reachable[site] && !heard[site] {
			t.unheardSites = append(t.unheardSites, site)
		} else if !reachable[site] {
			t.unreachableSites = append(t.unreachableSites, site)
		} else if links[site] > 1 {
			t.splitSites = append(t.splitSites, site)
		}
	}
	return t
}

// diagnose adds one finding for each cause, however many edges it affects.
func (e Edges) diagnose(r reporter) {
	if e.Unexamined != "" {
		r.add(Note, "members", "run holdfast nodes", "cannot check the edges: %s", e.Unexamined)
	}
	group := func(names []string, noun string, s Severity, check, remedy, format string, args ...any) {
		if len(names) > 0 {
			r.at(cliutil.Some(names, maxNamed)).add(s, check, remedy, format, append([]any{units.Plural(len(names), noun)}, args...)...)
		}
	}
	t, doubt := e.troubles(), ""
	if len(e.Silent) > 0 {
		doubt = ", unless they connect to " + strings.Join(e.Silent, " or ") + ", which did not respond"
	}
	group(t.cloned, "edge", Critical, "members",
		"run holdfast nodes to see the hosts, and start one of each pair again with an empty data directory and a name of its own",
		"two hosts use the identity of %s, so no write can be confirmed at its site")
	group(t.unreachableSites, "site", Warning, "links", "repair each site's link to the members, or start its edges; meanwhile, only stale reads work there",
		"the edges of %s are all unreachable%s", doubt)
	group(t.unheardSites, "site", Warning, "links",
		"repair each site's link, or start its edges; if the voters have moved, run a voter or spare at a former peer address until the sites are back",
		"the edges of %s are all unreachable%s, and may know only former addresses, because no running member has heard from them", doubt)
	group(t.unreachable, "edge", Warning, "members", "start each edge, or remove it with holdfast nodes remove",
		"%s cannot be reached, although other edges of the same site can%s", doubt)
	group(t.paused, "edge", Warning, "lag", "run holdfast replica resume against each edge when the pause is no longer needed", "replication to %s is paused")
	group(t.troubled, "edge", Warning, "copies", "run holdfast nodes to see the problems, and holdfast nodes log NAME for details", "%s reported a problem")
	group(t.lagging, "edge", Warning, "lag", "run holdfast nodes, and check each site's link and the node that feeds it", "%s may be more than %v stale", maxStaleness)
	group(t.unknownStaleness, "edge", Warning, "lag", "run holdfast nodes, and check each site's link and the node that feeds it", "the staleness of %s is unknown")
	group(t.splitSites, "site", Warning, "links", "check that the edges of each site can reach each other at their --advertise-raft addresses",
		"at %s, several edges fetch from members, which multiplies the WAN traffic")
	group(e.LostPrefixes, "site", Warning, "lag", "repeat the lost change of each site's policy; holdfast nodes shows the command",
		"the edges of %s serve stale keys, because a recovery lost their prefixes")
	group(e.WithoutKeys, "site", Warning, "access", "check each site's name and labels against holdfast sites policies; if this is intended, run holdfast sites set SITE --no-keys",
		"the edges of %s hold no keys")
	group(e.WithoutSubset, "site", Note, "access", "limit them with holdfast sites set SITE --prefix PREFIX", "the edges of %s hold all keys")
}

func (n Node) isEdge() bool { return n.Replica.Mode == string(command.RoleEdge) }

// atEdges reports whether the nodes that responded are all edges. The members are then not
// examined, because an edge site often has no route to their client ports.
func (c Cluster) atEdges() bool {
	return slices.ContainsFunc(c.Nodes, Node.isEdge) && !slices.ContainsFunc(c.Nodes, func(n Node) bool { return n.Replica.Mode != "" && !n.isEdge() })
}

// examineEdges asks a member for the edges, or else an edge that is connected to one.
func (c *Cluster) examineEdges(ctx context.Context, dial Dial, timeout time.Duration) {
	i := slices.IndexFunc(c.Nodes, func(n Node) bool { return !n.isEdge() && hasLeader(n.sites) })
	if i < 0 {
		i = slices.IndexFunc(c.Nodes, func(n Node) bool { return n.site != "" && n.Replica.Edge != nil && len(n.Replica.Edge.Path) > 0 })
	}
	if i < 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, 2*timeout)
	defer cancel()
	if err := c.Edges.fetch(ctx, dial, c.Nodes[i]); err != nil {
		c.Edges.Unexamined = cliutil.Plain(err.Error())
	}
}

// diagnoseEdgeLink reports an edge that is cut off, and clears the symptoms of that from n.
func (n *Node) diagnoseEdgeLink(r reporter) {
	if !n.isEdge() || n.Replica.Status != "cut-off" || n.Replica.Refused != "" {
		return
	}
	const remedy = "check --join, and that this site can open connections to the peer ports of the members"
	if n.NotReady != "" {
		r.add(Critical, "links", remedy, "the edge has no connection to a member, and is not ready: %s", n.NotReady)
	} else {
		r.add(Warning, "links", remedy+"; meanwhile, only stale reads work here", "%s", cmp.Or(n.Replica.Degraded, "the edge has no connection to a member"))
	}
	n.NotReady, n.Replica.Degraded, n.Replica.Status, n.Replica.Staleness = "", "", "", 0
}

// minimums returns the free disk space and the limit on open files that a node should have.
func minimums(edge bool) (freeBytes, openFiles uint64) {
	if edge {
		return minEdgeFreeBytes, minEdgeOpenFiles
	}
	return minFreeBytes, minOpenFiles
}
