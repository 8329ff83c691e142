package doctor

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"
	"golang.org/x/sync/errgroup"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
)

// Cluster holds the information collected from the nodes. It contains no keys, values or secrets.
type Cluster struct {
	Sites        []command.Site // the leader's view, if the leader responded
	Nodes        []Node
	Backups      Backups
	Jobs         Jobs
	Edges        Edges
	Placeholders Placeholders `json:",omitzero"`
	Logins       Logins       `json:",omitzero"`
	Usage        Usage        `json:",omitzero"`
	Quotas       Quotas       `json:",omitzero"`
	Rollouts     Rollouts     `json:",omitzero"`
	Access       Access       `json:",omitzero"`
	Rotation     Rotation     `json:",omitzero"`
	// Readmissions and Lockouts are examined only if the cluster uses TLS.
	Readmissions Readmissions `json:",omitzero"`
	Lockouts     Lockouts     `json:",omitzero"`
}

// Node holds the information collected from one node.
type Node struct {
	Address, Name, ClusterID string
	// Unexamined is the reason why some or all of the information is missing.
	Unexamined string `json:",omitempty"`
	// NotReady is the reason why the node is not ready to serve.
	NotReady string `json:",omitempty"`
	Replica  command.ReplicaStatus
	// ClockOffset is how far the node's clock is provably ahead of this host's. It is negative if
	// the clock is behind.
	ClockOffset time.Duration
	// Metrics is the node's unparsed response to /metrics.
	Metrics string `json:"-"`

	denied    bool               // the node rejected the token
	plainPort *plainPortError    // the node was not contacted
	silent    bool               // the node did not respond at all
	gauges    map[string]float64 // the gauges without labels
	sites     []command.Site
	site      string // the name of its own site
}

// Dial returns a client for one address.
type Dial func(address string) (*client.Client, error)

// ask calls fetch with a client for the node at address, and then closes the client.
func (dial Dial) ask(ctx context.Context, address string, fetch func(context.Context, *client.Client) error) error {
	c, err := dial(address)
	if err != nil {
		return err
	}
	defer c.Close()
	return fetch(ctx, c)
}

// nodesAtOnce limits the number of nodes that are queried concurrently.
const nodesAtOnce = 64

// Examine queries the nodes at addresses, and then all other members that the members among them
// know. timeout applies to each response separately, so that a node behind a high-latency link can
// be examined too.
func Examine(ctx context.Context, addresses []string, dial Dial, timeout time.Duration) (c Cluster) {
	fetchAll := func(nodes []Node) {
		var g errgroup.Group
		g.SetLimit(nodesAtOnce)
		for i := range nodes {
			g.Go(func() error {
				if err := nodes[i].fetch(ctx, dial, timeout); err != nil {
					nodes[i].Unexamined, nodes[i].denied = cliutil.Plain(err.Error()), errors.Is(err, command.ErrForbidden)
					nodes[i].plainPort, _ = errors.AsType[*plainPortError](err)
				}
				return nil
			})
		}
		_ = g.Wait() // errors are stored in the nodes
		for _, n := range nodes {
			if n.sites != nil && !n.isEdge() && (c.Sites == nil || n.Replica.Mode == "leader") {
				c.Sites = n.sites
			}
		}
		c.Nodes = append(c.Nodes, nodes...)
	}
	var given, others []Node
	for _, address := range addresses {
		given = append(given, Node{Address: address})
	}
	fetchAll(given)
	for _, s := range c.servers() {
		if !slices.ContainsFunc(given, func(n Node) bool { return n.Name == s.Name || n.Address == s.HTTP }) {
			others = append(others, Node{Address: s.HTTP, Name: s.Name})
		}
	}
	fetchAll(others)
	c.examineEdges(ctx, dial, timeout)
	c.examineRotation(ctx, dial, timeout)
	c.Backups.Unexamined = "no leader is known"
	if i := slices.IndexFunc(c.Nodes, func(n Node) bool { return !n.isEdge() && hasLeader(n.sites) }); i >= 0 {
		const requests = 15 // roughly the number that the fetches make
		ctx, cancel := context.WithTimeout(ctx, requests*timeout)
		defer cancel()
		c.Backups = Backups{}
		if err := dial.ask(ctx, c.Nodes[i].Address, c.Backups.fetch); err != nil {
			c.Backups.Unexamined, c.Backups.denied = cliutil.Plain(err.Error()), errors.Is(err, command.ErrForbidden)
		}
		if err := dial.ask(ctx, c.Nodes[i].Address, c.Jobs.fetch); err != nil {
			c.Jobs.Unexamined, c.Jobs.denied = cliutil.Plain(err.Error()), errors.Is(err, command.ErrForbidden)
		}
		if c.Nodes[i].Replica.TLS != nil {
			if err := dial.ask(ctx, c.Nodes[i].Address, c.Lockouts.fetch); err != nil {
				c.Lockouts.Unexamined = cliutil.Plain(err.Error())
			}
			if err := dial.ask(ctx, c.Nodes[i].Address, c.Readmissions.fetch); err != nil {
				c.Readmissions.Unexamined = cliutil.Plain(err.Error())
			}
		}
		older := slices.ContainsFunc(c.servers(), func(s command.Server) bool { return s.Level < command.LevelFleets })
		if err := c.Placeholders.fetch(ctx, dial, c.Nodes[i].Address, older, c.Edges.All); err != nil {
			c.Placeholders.Unexamined, c.Placeholders.denied = cliutil.Plain(err.Error()), errors.Is(err, command.ErrForbidden)
		}
		c.Access = fetchAccess(ctx, dial, c.Nodes[i].Address)
		if err := dial.ask(ctx, c.Nodes[i].Address, c.Quotas.fetch); err != nil {
			c.Quotas.Unexamined = cliutil.Plain(err.Error())
		}
		// Other checks report an older member, and a token without operator:read.
		if err := dial.ask(ctx, c.Nodes[i].Address, c.Rollouts.fetch); err != nil && !older && !errors.Is(err, command.ErrForbidden) {
			c.Rollouts.Unexamined = cliutil.Plain(err.Error())
		}
		if err := dial.ask(ctx, c.Nodes[i].Address, c.Usage.fetch); err != nil && !older && !errors.Is(err, command.ErrForbidden) {
			c.Usage.Unexamined = cliutil.Plain(err.Error())
		}
		if err := dial.ask(ctx, c.Nodes[i].Address, c.Logins.fetch); err != nil {
			c.Logins.Unexamined = cliutil.Plain(err.Error())
		}
	}
	return c
}

// unexaminedRemedy returns the remedy for information that could not be fetched from the leader.
func unexaminedRemedy(denied bool) string {
	if denied {
		return "use a --token that has operator read permission"
	}
	return "run doctor again when the cluster has a leader that responds"
}

func hasLeader(sites []command.Site) bool {
	return slices.ContainsFunc(sites, func(s command.Site) bool { return s.Leader })
}

func (c Cluster) servers() (all []command.Server) {
	for _, site := range c.Sites {
		all = append(all, site.Servers...)
	}
	return all
}

// fetch collects the node's information. It starts with the requests that a node serves even if it
// cannot start.
func (n *Node) fetch(ctx context.Context, dial Dial, timeout time.Duration) error {
	c, err := dial(n.Address)
	if err != nil {
		return err
	}
	defer c.Close()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	timer := time.AfterFunc(timeout, func() { cancel(context.DeadlineExceeded) })
	defer timer.Stop()
	next := func() context.Context { timer.Reset(timeout); return ctx }
	err = c.Ready(ctx)
	if refusal, ok := errors.AsType[*client.Error](err); ok {
		n.NotReady = refusal.Message
	} else if err != nil {
		n.silent = true
		return err
	}
	if n.Replica, _, err = c.ReplicaStatus(next()); err != nil {
		return err
	}
	for i, d := range n.Replica.Damaged { // the other fields name keys
		n.Replica.Damaged[i] = command.Corruption{Table: d.Table, Found: d.Found}
	}
	if edge := n.Replica.Edge; edge != nil {
		edge.Subset, edge.Fetching = nil, nil // they name keys
	}
	if err := n.scrape(next(), c); err != nil {
		return err
	}
	self, _, err := c.Self(next())
	if err != nil {
		return err
	}
	if n.Name != "" && n.Name != self.Config.NodeName { // such as when all nodes advertise a loopback address
		*n = Node{Name: n.Name, Address: n.Address}
		return errors.New(self.Config.NodeName + " responds at this node's address")
	}
	n.Name, n.ClusterID, n.site = self.Config.NodeName, self.Meta["holdfast-cluster"], self.Meta["holdfast-site"]
	n.sites, _, err = c.Sites(next())
	return err
}

func (n *Node) scrape(ctx context.Context, c *client.Client) (err error) {
	sent := time.Now()
	if n.Metrics, _, err = c.Metrics(ctx); err != nil {
		return err
	}
	received := time.Now()
	parser := expfmt.NewTextParser(model.UTF8Validation)
	families, err := parser.TextToMetricFamilies(strings.NewReader(n.Metrics))
	if err != nil {
		return err
	}
	n.gauges = map[string]float64{}
	for name, family := range families {
		if m := family.Metric[0]; m.Gauge != nil && len(m.Label) == 0 {
			n.gauges[name] = m.Gauge.GetValue()
		}
	}
	if seconds, ok := n.gauges["holdfast_time_seconds"]; ok {
		// The node read its clock between sent and received. Count only an offset outside that
		// interval, so that a slow link is not mistaken for a wrong clock.
		its := time.UnixMilli(int64(seconds * 1000))
		n.ClockOffset = max(its.Sub(received), 0) + min(its.Sub(sent), 0)
	}
	return nil
}
