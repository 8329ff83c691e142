package sitescmd

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/display"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/condition"
	"github.com/holdfast-db/holdfast/internal/util/units"
)

// nodeReport is the output of the status command for one node.
type nodeReport struct {
	Address string
	Node    string
	ID      string
	Site    string
	// Leader is the Raft address of the leader that the node knows, and LeaderName is its name.
	Leader, LeaderName string
	Datacenter         string
	Ready              bool
	NotReadyBecause    string `json:",omitempty"`
	Version            string
	// Level is the cluster's protocol version. If some nodes support a higher one, HeldBackBy lists
	// the nodes that do not.
	Level      uint32
	HeldBackBy []string `json:",omitempty"`
	// Stalled lists the members that respond to the leader but whose replication makes no progress.
	Stalled []string `json:",omitempty"`
	Replica command.ReplicaStatus
	// Conditions lists the problems of the whole cluster.
	Conditions []command.Condition

	role    command.Role // empty unless the node is a member
	joining bool         // the node knows no members yet
}

// NewStatusCommand returns the command "holdfast status".
func NewStatusCommand() *cobra.Command {
	var ready bool
	cmd := &cobra.Command{
		Use:   "status",
		Short: "Show a node's role, health and staleness",
		Long: `Show the role, revision, staleness and health of the node that you connect to.

"Role" is what the node does now, followed by its configured role if that differs.
"Staleness" is an upper bound on how out of date the node's replica may be, so
even the leader shows a small value. "Last probe" is when the node last
confirmed that its replica was current. The cluster's problems follow the table.
If the node has no leader, they come from an address in --http-addr that has one.
For a site's write policy, see "holdfast sites policies".

At an edge, "Subset" lists the prefixes that it holds, "Path" the nodes from its
upstream to a member, and "Feeds" the edges that fetch from it.

With --ready, the command prints nothing if the node is ready, and otherwise
fails with the reason. A voter is ready if it can commit writes and read the
current state. A learner is ready if it has a complete replica.`,
		Example: `  holdfast status
  holdfast status --ready --http-addr e1:8500`,
	}
	cmd.Flags().BoolVar(&ready, "ready", false, "only check readiness; fail with the reason if the node is not ready")
	return cliutil.WithClient(cmd, func(conn *cliutil.Conn, c *client.Client, _ []string) error {
		if ready {
			if socket := cliutil.ReadinessSocket(); socket != "" && !cmd.Flags().Changed("http-addr") {
				// A container without a node of its own, such as a sidecar, uses the default address.
				if node, err := net.Dial("unix", socket); err == nil {
					return readReadiness(node)
				}
			}
			err := c.Ready(cmd.Context())
			if cliutil.ErrorCode(err) == command.ErrNotReady.Code {
				err = cliutil.WithStatus(1, err) // "not ready" is a definite result
			}
			return err
		}
		r, err := fetchNodeReport(cmd, c, *conn)
		if err != nil {
			return err
		}
		return cliutil.Report(cmd, conn.JSON, r, r.print)
	})
}

// readReadiness returns an error unless the node at cliutil.ReadinessSocket is ready. It closes the connection.
func readReadiness(node net.Conn) error {
	defer func() { _ = node.Close() }()
	_ = node.SetDeadline(time.Now().Add(10 * time.Second))
	var r cliutil.Readiness
	if err := json.NewDecoder(node).Decode(&r); err != nil {
		return cliutil.WithStatus(2, fmt.Errorf("the node in this container did not respond: %w", err))
	}
	if !r.Ready {
		return cliutil.WithStatus(1, fmt.Errorf("%w: %s", command.ErrNotReady, r.Reason))
	}
	return nil
}

// fetchNodeReport collects the report of the first node that responds.
func fetchNodeReport(cmd *cobra.Command, c *client.Client, conn cliutil.Conn) (nodeReport, error) {
	ctx := cmd.Context()
	replica, meta, err := c.ReplicaStatus(ctx)
	if errors.Is(err, command.ErrNotReady) {
		// A node without a replica cannot authorize tokens, but its readiness endpoint needs none
		// and gives the reason.
		err = cmp.Or(c.Ready(ctx), err)
	}
	if err != nil {
		return nodeReport{}, err
	}

	// Send all further requests to the same node.
	all := conn
	conn.Addresses = []string{meta.Address}
	if c, err = conn.Open(); err != nil {
		return nodeReport{}, err
	}

	r := nodeReport{Address: meta.Address, Replica: replica}
	self, _, err := c.Self(ctx)
	if err != nil {
		return r, err
	}
	r.Node, r.ID, r.Datacenter = self.Config.NodeName, self.Config.NodeID, self.Config.Datacenter
	r.Site, r.Version = self.Meta["holdfast-site"], self.Meta["holdfast-version"]
	r.LeaderName = self.Stats["holdfast"]["leader"]
	if r.Leader, _, err = c.Leader(ctx); err != nil {
		return r, err
	}

	sites, _, err := c.Sites(ctx)
	if err != nil {
		return r, err
	}
	r.Level, r.HeldBackBy = protocolOf(sites)
	r.Stalled, r.joining = stalledIn(sites), len(sites) == 0
	r.role = memberNamed(sites, r.Node).Role

	informed := bestInformed(cmd, all, c)
	defer informed.Close()
	r.Conditions = fetchConditions(cmd, informed, replica, client.Meta{Node: r.Node, Site: r.Site})

	var named *client.Error
	switch err := c.Ready(ctx); {
	case err == nil:
		r.Ready = true
	case errors.As(err, &named):
		r.NotReadyBecause = named.Message
	default:
		return r, err
	}
	return r, nil
}

// versionLine returns the node's version, and names the nodes that keep the cluster at a lower
// protocol version.
func (r nodeReport) versionLine() string {
	if len(r.HeldBackBy) == 0 {
		return r.Version
	}
	return fmt.Sprintf("%s (the cluster uses protocol version %d until these nodes are upgraded: %s)", r.Version, r.Level, strings.Join(r.HeldBackBy, ", "))
}

// protocolOf returns the highest protocol version that all members support. If some members support a
// higher one, it also returns the names of those that do not.
func protocolOf(sites []command.Site) (lowest uint32, by []string) {
	highest := uint32(0)
	for _, site := range sites {
		for _, s := range site.Servers {
			protocol := max(s.Level, command.MinProtocol) // as the leader counts a member that it refuses
			if len(by) == 0 || protocol < lowest {
				lowest, by = protocol, nil
			}
			if protocol == lowest {
				by = append(by, s.Name)
			}
			highest = max(highest, protocol)
		}
	}
	if lowest == highest {
		by = nil
	}
	return lowest, by
}

// stalledIn returns the names of the members whose replication the leader reports as stalled.
func stalledIn(sites []command.Site) (names []string) {
	for _, site := range sites {
		for _, s := range site.Servers {
			if s.Lag.Stalled > 0 {
				names = append(names, s.Name)
			}
		}
	}
	return names
}

func (r nodeReport) print(w io.Writer) error {
	leader := "none known"
	if r.Leader != "" {
		leader = fmt.Sprintf("%s (%s)", r.LeaderName, r.Leader)
		if r.LeaderName == "" {
			leader = r.Leader
		}
	}
	ready := "yes"
	if !r.Ready {
		ready = "no: " + r.NotReadyBecause
	}
	if r.joining && r.Replica.Running && r.Replica.Edge == nil {
		// Until it is a member, even a voter reports that it is a learner, and that it is cut off.
		r.Replica.Mode, r.Replica.Status = "none yet", "joining"
	}
	var writes, degraded [][]string
	if i := slices.IndexFunc(r.Conditions, condition.StopsWrites); i >= 0 {
		writes = [][]string{{"Problem", r.Conditions[i].Summary}}
	} else if r.Replica.Status == command.ReplicaCutOff {
		writes = [][]string{{"Problem", condition.NoQuorum.Summary}}
	}
	if d := r.Replica.Degraded; d != "" && d != r.NotReadyBecause {
		degraded = [][]string{{"Degraded", d}}
	}
	err := cliutil.Table(w, slices.Concat(
		writes,
		[][]string{{"Node", fmt.Sprintf("%s at %s (%s)", r.Node, r.Site, r.Address)}},
		roleRows(r.Replica, r.role),
		[][]string{{"Ready", ready}, {"Leader", leader}, {"Datacenter", r.Datacenter}},
		replicaRows(r.Replica),
		[][]string{{"Version", r.versionLine()}},
		tlsRows(r.Replica.TLS),
		degraded,
	))
	return cmp.Or(err, printConditions(w, r.Conditions))
}

// roleRows and replicaRows return the table rows for a replica's role and its progress.
// configured is the node's role in the list of members, or empty.
func roleRows(s command.ReplicaStatus, configured command.Role) [][]string {
	role := s.Mode
	if configured != "" && string(configured) != s.Mode {
		role += " (" + string(configured) + ")" // scripts read the first word
	}
	return [][]string{{"Role", role}, {"Status", display.State(s.Status)}}
}

func replicaRows(s command.ReplicaStatus) [][]string {
	staleness := "unknown"
	switch {
	case s.Staleness >= 0:
		staleness = "at most " + (time.Duration(s.Staleness) * time.Millisecond).String()
	case s.FreshAsOf != "":
		staleness = "unknown, last known to be current at " + s.FreshAsOf
	}
	probe := "never"
	if at := s.SecondsSinceLastSuccess; at >= 0 {
		probe = fmt.Sprintf("%v ago", time.Duration(at)*time.Second)
		if n := s.FailedRequests; n > 0 {
			probe += fmt.Sprintf(", %d failed since", n)
		}
	}
	catchUp := "none"
	switch cu := s.LastCatchUp; cu.Kind {
	case "":
	case command.CatchUpLog:
		catchUp = fmt.Sprintf("by log: %s log entries, %s", units.Count(cu.Records), display.Seconds(cu.Seconds))
	default:
		catchUp = fmt.Sprintf("by %s: %s, %s, %s", cu.Kind, units.Plural(cu.Records, "record"), units.Bytes(cu.Bytes), display.Seconds(cu.Seconds))
	}
	revision := fmt.Sprint(s.Applied)
	if s.Edge == nil {
		revision += fmt.Sprintf(" (Raft index %d)", s.AppliedIndex)
	}
	rows := [][]string{
		{"Revision", revision},
		{"Lineage", s.Lineage},
		{"Staleness", staleness},
		{"Last probe", probe},
		{"Last catch-up", catchUp},
	}
	if from := s.HistoryFrom; from > 0 {
		rows = append(rows, []string{"History", fmt.Sprintf("from revision %d; earlier history is still being fetched", from)})
	}
	return append(rows, edgeStatusRows(s.Edge)...)
}

// tlsRows returns the table rows about a node's certificate.
func tlsRows(s *command.TLSState) [][]string {
	if s == nil {
		return nil
	}
	if s.Name == "" {
		return [][]string{{"Certificate", "none yet: " + s.Problem}}
	}
	if s.Invalid {
		return [][]string{{"Certificate", s.Name + ", not valid: " + s.Problem}}
	}
	return [][]string{{"Certificate", fmt.Sprintf("%s, expires in %d days", s.Name, int(time.Until(s.Expires).Hours()/24))}}
}
