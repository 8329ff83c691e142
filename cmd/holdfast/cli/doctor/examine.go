package doctor

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"
	"golang.org/x/sync/errgroup"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/command"
)

// Cluster holds the information collected from the nodes.
type Cluster struct {
	Sites []command.Site // the leader's view, if the leader responded
	Nodes []Node
	Edges Edges

	issuers    []issuerCheck
	noBackup   bool                // neither a backup nor a journal is configured
	ofFeatures []command.Condition // see checkFeatures
	redacted   bool                // the findings must not name keys
}

// Edges describes the cluster's edges, as the members report them.
type Edges struct {
	// Unexamined is the reason why the edges could not be listed.
	Unexamined string         `json:",omitempty"`
	All        []command.Edge `json:",omitempty"`
	// Silent lists the members that did not report the edges that they feed.
	Silent []string `json:",omitempty"`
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

	err      error // the error behind Unexamined
	silent   bool  // the node did not respond at all
	list     command.Conditions
	sites    []command.Site
	site     string // the name of its own site
	epoch    int    // above 1 after a recovery; 0 if the node does not tell
	leader   string // the peer address of the leader through which it can commit writes, or ""
	degraded string // why it cannot, if it was examined without the token
}

func (n Node) isEdge() bool { return n.Replica.Mode == string(command.RoleEdge) }

// Dial returns a client for one address.
type Dial func(address string) (*client.Client, error)

// Withholds returns nil if the node at address may get the token.
type Withholds func(address string) *cliutil.Remote

// nodesAtOnce limits the number of nodes that are queried concurrently.
const nodesAtOnce = 64

// Examine queries the nodes at addresses, and then all other members that the members among them
// know. timeout applies to each response separately, so that a node behind a high-latency link can
// be examined too.
func Examine(ctx context.Context, addresses []string, dial Dial, withholds Withholds, timeout time.Duration) (c Cluster) {
	fetchAll := func(nodes []Node) {
		var g errgroup.Group
		g.SetLimit(nodesAtOnce)
		for i := range nodes {
			g.Go(func() error {
				if err := nodes[i].fetch(ctx, dial, withholds, timeout); err != nil {
					nodes[i].Unexamined, nodes[i].err = describe(err), err
				}
				return nil
			})
		}
		_ = g.Wait() // errors are stored in the nodes
		for _, n := range nodes {
			if len(n.sites) > 0 && !n.isEdge() && (c.Sites == nil || n.Replica.Mode == "leader") {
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
		isAt := func(n Node) bool { return strings.TrimPrefix(n.Address, "http://") == s.HTTP }
		if slices.ContainsFunc(c.Nodes, func(n Node) bool { return n.Name == s.Name }) {
			continue
		}
		if i := slices.IndexFunc(c.Nodes, isAt); i >= 0 {
			c.Nodes[i].Name = cmp.Or(c.Nodes[i].Name, s.Name)
		} else {
			others = append(others, Node{Address: s.HTTP, Name: s.Name})
		}
	}
	fetchAll(others)

	if i := c.bestInformed(); i >= 0 {
		const requests = 13 // those of fetchSetup
		ctx, cancel := context.WithTimeout(ctx, requests*timeout)
		defer cancel()
		if err := c.fetchSetup(ctx, dial, c.Nodes[i]); err != nil {
			c.Edges.Unexamined = describe(err)
		}
	}
	return c
}

// describe returns the text of an error from one node.
func describe(err error) string {
	if e, ok := errors.AsType[*client.UnreachableError](err); ok && len(e.Tries) == 1 {
		err = e.Tries[0].Err
	}
	return cliutil.Plain(err.Error())
}

// fetchSetup asks n for the edges, the backup and the auth methods. An edge is asked only about its own site.
func (c *Cluster) fetchSetup(ctx context.Context, dial Dial, n Node) error {
	conn, err := dial(n.Address)
	if err != nil {
		return err
	}
	defer conn.Close()
	if !n.hasFullList() && !n.isEdge() {
		c.ofFeatures = checkFeatures(ctx, conn)
	}
	var filter client.EdgeFilter
	if n.isEdge() {
		filter.Site = n.site
	} else if backup, err := conn.Backup(ctx); err == nil && backup.Settings == nil {
		journals, err := conn.Journals(ctx)
		c.noBackup = err == nil && len(journals) == 0
	}
	list, _, err := conn.Edges(ctx, filter)
	c.Edges = Edges{All: list.Edges, Silent: list.Silent}
	if !n.isEdge() {
		c.issuers = checkIssuers(ctx, conn)
	}
	return err
}

func (c Cluster) voters() (names []string) {
	for _, s := range c.servers() {
		if s.Voter {
			names = append(names, s.Name)
		}
	}
	return names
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

// fetch collects the node's information. It starts with the request that a node serves even if it
// cannot start, and that carries no token.
func (n *Node) fetch(ctx context.Context, dial Dial, withholds Withholds, timeout time.Duration) error {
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
	if refusal, ok := errors.AsType[*client.Error](err); ok && cliutil.ErrorCode(err) != cliutil.CodeUnreachable {
		n.NotReady = refusal.Message
	} else if err != nil {
		n.silent = !isTLSRejection(err)
		return err
	}

	timer.Stop()
	if remote := withholds(c.Addresses()[0]); remote != nil {
		n.Name, n.list.Partial = cmp.Or(remote.Name, n.Name, remote.ID), true
		err = c.ReadyStrict(next())
		if refusal, ok := errors.AsType[*client.Error](err); ok {
			n.degraded = cliutil.Plain(refusal.Message)
		} else if err != nil || remote.Err != nil {
			return cmp.Or(err, remote.Err)
		} else {
			n.leader = remote.Follows
		}
		n.fetchRelayed(next(), dial, remote)
		return nil
	}

	if n.Replica, _, err = c.ReplicaStatus(next()); err != nil {
		return err
	}
	sent := time.Now()
	if n.Metrics, _, err = c.Metrics(next()); err != nil {
		return err
	}
	if err := n.readClock(sent); err != nil {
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
	n.epoch, _ = strconv.Atoi(self.Stats["holdfast"]["epoch"])

	if n.sites, _, err = c.Sites(next()); err != nil {
		return err
	}
	for _, s := range (Cluster{Sites: n.sites}).servers() {
		if s.Leader && n.NotReady+n.Replica.Degraded == "" {
			n.leader = s.Address
		}
	}

	n.list, _, err = c.Conditions(next())
	return err
}

// isTLSRejection reports whether a server responded, but one side did not accept the other's certificate.
func isTLSRejection(err error) bool {
	op, ok := errors.AsType[*net.OpError](err)
	return (ok && op.Op == "remote error") || errors.As(err, new(*tls.CertificateVerificationError))
}

// fetchRelayed gets a remote member's status and metrics through a voter. They are left out, without an error, if
// the member is cut off or runs an older release.
func (n *Node) fetchRelayed(ctx context.Context, dial Dial, remote *cliutil.Remote) {
	if remote.CutOff || remote.Promoted {
		return
	}
	c, err := dial(remote.Via)
	if err != nil {
		return
	}
	defer c.Close()
	sent := time.Now()
	if report, _, err := c.Diagnostics(ctx, remote.ID); err == nil {
		n.Replica, n.Metrics = report.Replica, report.Metrics
		_ = n.readClock(sent)
	}
}

// readClock sets ClockOffset from the metrics that were requested at the given time, and have just arrived.
func (n *Node) readClock(sent time.Time) error {
	received := time.Now()
	parser := expfmt.NewTextParser(model.UTF8Validation)
	families, err := parser.TextToMetricFamilies(strings.NewReader(n.Metrics))
	if err != nil {
		return err
	}
	for _, m := range families["holdfast_time_seconds"].GetMetric() {
		// The node read its clock between sent and received. Count only an offset outside that
		// interval, so that a slow link is not mistaken for a wrong clock.
		its := time.UnixMilli(int64(m.GetGauge().GetValue() * 1000))
		n.ClockOffset = max(its.Sub(received), 0) + min(its.Sub(sent), 0)
	}
	return nil
}
