package sitescmd

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/display"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/command/siterules"
	"github.com/holdfast-db/holdfast/internal/nodestatus"
)

// nodeList is the output of "holdfast nodes".
type nodeList struct {
	// Nodes begins with the home site, and has the nodes of each site together.
	Nodes []listedNode
	// EmptySites has the sites that have labels but no nodes yet. A filtered list omits them.
	EmptySites command.SiteLabels `json:",omitempty"`
	// Partial is set if nodes or their states may be missing, and Warnings says what could not be found out.
	Partial  bool
	Warnings []string `json:",omitempty"`
	// Conditions lists the problems of the whole cluster, even if the nodes are filtered.
	Conditions []command.Condition

	newest nodestatus.Build // among the members
	paused bool             // replication is paused at the responding node, so it contacts no other node
}

// listedNode describes a member or an edge.
type listedNode struct {
	Site, Name    string
	Role          command.Role
	Voter, Leader bool
	State         string
	Revision      uint64  // 0 if it is unknown
	Staleness     float64 // in seconds, or -1 if it is unknown
	Upstream      string  `json:",omitempty"`
	HTTP, Address string
	Version       string
	Level         uint32         // the protocol version, or 0 if it is unknown
	Outdated      bool           // a member runs a newer release
	Labels        command.Labels `json:",omitempty"`
	Problem       string         `json:",omitempty"`
	// Member and Replication are the API's records of a member and a learner. Only --wide sets them.
	Member      *command.Server  `json:",omitempty"`
	Replication *command.Replica `json:",omitempty"`

	lastContact string
}

func (n listedNode) build() nodestatus.Build {
	return nodestatus.Build{Version: n.Version, Protocol: n.Level}
}

func (n listedNode) isAt(selector string) bool {
	return siterules.SelectsSite(selector, n.Site, n.Labels)
}

// survey collects what the responding node knows about the nodes. Only the request for the members must succeed.
func (f *nodesFlags) survey(cmd *cobra.Command, c *client.Client, withConditions bool) (*nodeList, error) {
	sites, meta, err := c.Sites(cmd.Context())
	if err != nil {
		return nil, err
	}

	own, ownMeta := ownStatus(cmd, c)
	list := &nodeList{Nodes: []listedNode{}}
	if withConditions {
		list.Conditions = fetchConditions(cmd, c, own, ownMeta)
	}
	if len(sites) == 0 {
		list.Partial = true
		list.warn("this node is not a member of a cluster yet; holdfast status shows the reason")
		return list, nil
	}

	leader := list.findLeader(sites, own)
	list.addMembers(sites, leader, own.FaultyLinks, f.wide)
	if f.wants(command.RoleEdge) {
		list.addEdges(cmd.Context(), c, f.selectors(), meta)
	}
	if f.wide && f.wants(command.RoleLearner) {
		list.addReplication(cmd.Context(), c)
	}

	if leader == "" {
		list.markUnverified()
	}
	list.addOwnView(ownMeta.Node, own)
	list.addOwnVersion(cmd.Context(), c, meta.Node)

	if f.sites == "" && len(f.roles) == 0 && !f.checks() && !list.Partial {
		list.EmptySites = fetchLabels(cmd, c)
		for _, n := range list.Nodes {
			delete(list.EmptySites, n.Site)
		}
	}

	rank := map[string]int{} // negative for the sites of members, which come first
	for i, site := range sites {
		rank[site.Name] = i - len(sites)
	}
	slices.SortStableFunc(list.Nodes, func(a, b listedNode) int { return cmp.Compare(rank[a.Site], rank[b.Site]) })
	return list, nil
}

func (l *nodeList) warn(format string, args ...any) {
	l.Warnings = append(l.Warnings, cliutil.Plain(fmt.Sprintf(format, args...)))
}

// findLeader returns the name of the leader. If the responding node has no current report from one, it
// marks the list as partial, says why, and returns "".
func (l *nodeList) findLeader(sites []command.Site, own command.ReplicaStatus) string {
	leader := reportingLeader(sites)
	switch {
	case own.Status == command.ReplicaPaused:
		l.paused = true
		l.warn("replication is paused at this node, so it does not know the state of the others; connect to another node, or run holdfast replica resume")
	case leader == "":
		l.warn("this node has no report from a leader, so the list shows only its own view")
	default:
		return leader
	}
	l.Partial = true
	return ""
}

// reportingLeader returns the leader's name, or "". A node that is cut off may still name a leader, but does not know its lag.
func reportingLeader(sites []command.Site) string {
	return findMember(sites, func(s command.Server) bool { return s.Leader && s.Lag.Seconds >= 0 }).Name
}

// markUnverified replaces the states that mislead without a leader. An edge may have caught up with an
// upstream that is itself cut off, and a node that responds need not be healthy.
func (l *nodeList) markUnverified() {
	for i, n := range l.Nodes {
		if n.State == display.InSync || n.State == "reachable" || (l.paused && n.State == command.ReplicaUnreachable) {
			l.Nodes[i].State = command.ReplicaUnknown
		}
	}
}

func (l *nodeList) addMembers(sites []command.Site, leader string, faulty []command.FaultyLink, wide bool) {
	for _, site := range sites {
		if leader == "" {
			markReachability(site.Servers, faulty)
		}
		for _, s := range site.Servers {
			n := listedNode{
				Site: site.Name, Name: s.Name, Role: s.Role, Voter: s.Voter, Leader: s.Name == leader, State: display.MemberState(s),
				Revision: s.Applied, Staleness: s.Lag.Seconds, HTTP: s.HTTP, Address: s.Address, Version: s.Version, Level: s.Level,
				Labels: site.Labels, Problem: memberProblem(s), lastContact: s.LastContact,
			}
			if !n.Leader {
				n.Upstream = leader
			}
			if n.State == command.ReplicaUnknown && leader != "" {
				n.Problem = cmp.Or(n.Problem, "has not reported to the leader yet")
			}
			if wide {
				n.Member = &s
			}
			l.Nodes, l.newest = append(l.Nodes, n), l.newest.Newer(n.build())
		}
	}
	for i, n := range l.Nodes {
		l.Nodes[i].Outdated = n.build().Compare(l.newest) < 0
	}
}

func memberProblem(s command.Server) string {
	problems := []string{s.Degraded, s.Problem}
	if s.Disk == command.DiskFull {
		problems = append(problems, "the disk is full")
	}
	if s.Lag.Stalled > 0 || s.State == command.ReplicaCatchingUp {
		problems = append(problems, "behind by "+describeLag(s.Lag))
	}
	return strings.Join(slices.DeleteFunc(problems, func(p string) bool { return p == "" }), "; ")
}

// addEdges adds the edges, each followed by those that it feeds. self identifies the responding node.
func (l *nodeList) addEdges(ctx context.Context, c *client.Client, selectors []string, self client.Meta) {
	ctx, cancel := context.WithTimeout(ctx, edgesTimeout)
	defer cancel()
	var filter client.EdgeFilter
	if len(selectors) == 1 { // a node filters by only one selector
		filter.Site = selectors[0]
	}
	list, _, err := c.Edges(ctx, filter)
	if err != nil {
		l.Partial = true
		l.warn("cannot list the edges: %v", err)
		if self.Edge {
			l.Nodes = append(l.Nodes, listedNode{Site: self.Site, Name: self.Node, Role: command.RoleEdge, State: command.ReplicaUnknown, Staleness: -1})
		}
		return
	}
	if warning := describeSilentMembers(list); warning != "" && !l.paused {
		l.warn("%s", warning)
	}
	for _, site := range edgeSitesOf(list.Edges) {
		site.walk(func(e command.Edge) {
			state := display.State(stateOf(e))
			if state == display.InSync && e.Problem != "" {
				state = "faulty"
			}
			l.Nodes = append(l.Nodes, listedNode{
				Site: e.Site, Name: e.Name, Role: command.RoleEdge, State: state, Revision: e.Applied, Staleness: e.Staleness,
				Upstream: e.Upstream, HTTP: e.HTTP, Address: e.Address, Version: e.Version, Labels: e.Labels, Problem: e.Problem,
				Level: e.Level, Outdated: e.Outdated, lastContact: secondsOrUnknown(e.LastContact),
			})
		})
	}
}

func (l *nodeList) addReplication(ctx context.Context, c *client.Client) {
	ctx, cancel := context.WithTimeout(ctx, edgesTimeout)
	defer cancel()
	replicas, _, err := c.Replicas(ctx)
	if err != nil {
		l.warn("cannot list the transfers to the learners: %v", err)
	}
	for _, r := range replicas {
		if n := l.named(r.Name); n != nil {
			n.Replication = &r
		}
	}
}

// addOwnView completes the entry of the responding node, which may know more about itself than it has
// been able to report. Its own view never makes it look healthy.
func (l *nodeList) addOwnView(name string, own command.ReplicaStatus) {
	n := l.named(name)
	if n == nil || own.Status == "" || n.State == stateCloned {
		return
	}
	if state := display.State(own.Status); state != display.InSync {
		n.State, n.Problem = state, cmp.Or(n.Problem, own.Degraded, own.Problem)
	}
	if n.Staleness < 0 && own.Staleness >= 0 {
		n.Staleness = float64(own.Staleness) / 1000
	}
	if l.Partial {
		n.Revision = own.Applied
	}
}

// addOwnVersion asks the responding node for its version if its entry has none, as at an edge that
// cannot list the edges. The version stays empty if the token may not read it.
func (l *nodeList) addOwnVersion(ctx context.Context, c *client.Client, name string) {
	n := l.named(name)
	if n == nil || n.Version != "" {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, cliutil.AdviceTimeout)
	defer cancel()
	if self, _, err := c.Self(ctx); err == nil && self.Config.NodeName == name {
		n.Version = self.Meta["holdfast-version"]
	}
}

func (l *nodeList) named(name string) *listedNode {
	if i := slices.IndexFunc(l.Nodes, func(n listedNode) bool { return n.Name == name }); i >= 0 {
		return &l.Nodes[i]
	}
	return nil
}

// findMember returns the first member that matches, or the zero value.
func findMember(sites []command.Site, matches func(command.Server) bool) command.Server {
	for _, site := range sites {
		if i := slices.IndexFunc(site.Servers, matches); i >= 0 {
			return site.Servers[i]
		}
	}
	return command.Server{}
}

func memberNamed(sites []command.Site, name string) command.Server {
	return findMember(sites, func(s command.Server) bool { return s.Name == name })
}
