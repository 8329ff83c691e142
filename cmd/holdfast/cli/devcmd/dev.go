// Package devcmd implements holdfast dev and bench.
package devcmd

import (
	"cmp"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/display"
	"github.com/holdfast-db/holdfast/cmd/holdfast/devtools/devcluster"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/units"
)

const (
	defaultDevDir   = "holdfast-dev"
	defaultHTTPPort = 8500
	defaultRaftPort = 8300
)

// NewCommand returns the command "holdfast dev".
func NewCommand() *cobra.Command {
	var (
		cfg devcluster.Config
		dir string
	)
	cmd := &cobra.Command{
		Use:   "dev",
		Short: "Run a three-site trial cluster on this machine",
		Long: `Run a trial cluster on this machine until you press Ctrl-C. It has five nodes,
each in its own process: the voters n1, n2 and n3 at the site home, the learner
e1 at east, and the learner w1 at west. The command prints their addresses and
the address of the web UI, and then reports events such as elections.

With --edges, the cluster also has edges: s1a and s1b at the site shop-1, s2a at
shop-2, and so on. They hold only config/ and shops/SITE/. At shop-1, one edge
relays for the other, and a simulated firewall blocks connections from the nodes
of other sites.

To simulate failures, run dev cut, heal, kill and start in another terminal. A
node that exits stays down until you run dev start.

The next run reuses the data in --dir, and overwrites the logs there.`,
		Example: `  holdfast dev

  # Add three edges at two sites
  holdfast dev --edges 3

  # In another terminal, cut off a site and reconnect it
  holdfast dev cut east
  holdfast dev heal east`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			cfg.Dir = dir
			cfg.HTTPPortChosen, cfg.RaftPortChosen = cmd.Flags().Changed("http-port"), cmd.Flags().Changed("raft-port")
			return runDev(cmd, cfg)
		},
	}
	cmd.PersistentFlags().StringVar(&dir, "dir", defaultDevDir, "`directory` for the cluster's data and logs")
	fs := cmd.Flags()
	fs.IntVar(&cfg.HTTPPort, "http-port", defaultHTTPPort, "client port of the first node; the others use the following ports")
	fs.IntVar(&cfg.RaftPort, "raft-port", defaultRaftPort, "peer port of the first node; the others use the following ports")
	fs.IntVar(&cfg.Edges, "edges", 0, fmt.Sprintf("number of edges to add, at most %d", devcluster.MaxEdges))
	fs.StringVar(&cfg.LogStore, "log-store", "wal", "storage format of the nodes' Raft logs: wal or boltdb")
	fs.StringVar(&cfg.LogLevel, "log-level", "info", "log level of the nodes: trace, debug, info, warn or error")
	fs.BoolVar(&cfg.ACL, "acl", false, "enable ACLs and create a management token")
	fs.BoolVar(&cfg.TLS, "tls", false, "enable TLS; each node's HTTPS port is its client port plus 100")
	return cliutil.Group(cmd,
		devAction(&dir, "cut", "SITE", "Cut a site off from the other sites", "Silently drop all traffic between the site's nodes and the other nodes."),
		devAction(&dir, "heal", "SITE", "Reconnect a site that was cut off", "Restore the link that holdfast dev cut has cut."),
		devAction(&dir, "kill", "NODE", "Kill a node with SIGKILL", "Kill the node's process immediately, as in a crash."),
		devAction(&dir, "start", "NODE", "Restart a node that has exited", "Start the node again with its existing data."),
		newDevStatus(&dir),
	)
}

// devAction returns a subcommand that sends a request to the running dev cluster.
func devAction(dir *string, do, what, short, long string) *cobra.Command {
	return &cobra.Command{
		Use:     do + " " + what,
		Short:   short,
		Long:    long,
		Example: "  holdfast dev " + do + " " + map[string]string{"SITE": "east", "NODE": "n1"}[what],
		Args:    cliutil.Args(1, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			done, err := devcluster.Do(*dir, do, args[0])
			if err != nil {
				return err
			}
			_, err = fmt.Fprintln(cmd.OutOrStdout(), done)
			return err
		},
	}
}

func newDevStatus(dir *string) *cobra.Command {
	var asJSON bool
	cmd := &cobra.Command{
		Use:     "status",
		Short:   "Show the nodes and their processes",
		Example: "  holdfast dev status",
		Args:    cliutil.Args(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			nodes, err := devcluster.Nodes(*dir)
			if err != nil {
				return err
			}
			return cliutil.Report(cmd, asJSON, nodes, func(w io.Writer) error { return cliutil.Table(w, devRows(nodes)) })
		},
	}
	cmd.Flags().BoolVar(&asJSON, "json", false, "print the output as JSON")
	return cmd
}

func devRows(nodes []devcluster.NodeState) [][]string {
	rows := [][]string{{"NODE", "SITE", "ROLE", "STATE", "URL", "PEER ADDRESS", "PID"}}
	for _, n := range nodes {
		pid := ""
		if n.PID > 0 {
			pid = strconv.Itoa(n.PID)
		}
		rows = append(rows, []string{n.Name, n.Site, string(n.Role), display.State(n.State), n.URL, n.Raft, pid})
	}
	if slices.ContainsFunc(nodes, func(n devcluster.NodeState) bool { return n.Role == command.RoleEdge }) {
		rows[0] = append(rows[0], "UPSTREAM")
		for i, n := range nodes {
			rows[i+1] = append(rows[i+1], n.Upstream)
		}
	}
	rows[0] = append(rows[0], "REPLICA") // last, because scripts select the other columns by position
	for i, n := range nodes {
		state := display.State(n.State)
		if n.State == "leader" || n.State == "follower" {
			state = display.InSync
		}
		rows[i+1] = append(rows[i+1], state)
	}
	return rows
}

func runDev(cmd *cobra.Command, cfg devcluster.Config) (err error) {
	if cfg.Binary, err = os.Executable(); err != nil {
		return fmt.Errorf("cannot find the holdfast binary: %w", err)
	}
	cfg.Env = agentEnv()
	out := &devOutput{w: cmd.OutOrStdout()}
	cfg.OnEvent = out.event
	cluster, err := devcluster.Open(cfg)
	if err != nil {
		return err
	}
	defer func() {
		if slices.ContainsFunc(cluster.Nodes(), func(n devcluster.NodeState) bool { return n.PID > 0 }) {
			out.print("stopping\n")
		}
		err = cmp.Or(err, cluster.Close())
	}()

	starting := "five nodes"
	if cfg.Edges > 0 {
		starting = "five members and " + units.Plural(cfg.Edges, "edge")
	}
	out.print("starting %s in %s\n", starting, cluster.Dir())
	if err := cluster.Start(); err != nil {
		return err
	}
	ctx := cmd.Context()
	unready, err := cluster.AwaitReady(ctx)
	if err != nil || ctx.Err() != nil {
		return err
	}
	var nodes strings.Builder
	_ = cliutil.Table(&nodes, devRows(cluster.Nodes()))
	out.print("\n%s\n", nodes.String())
	for _, err := range unready {
		out.event(cliutil.Explain(err))
	}
	out.print("Web UI: %s/ui/\n", cluster.Nodes()[0].URL)
	if cfg.Edges > 0 {
		out.print("The site policy %s selects the keys of the edges; see holdfast sites policies. %s is behind a simulated firewall.\n",
			devcluster.EdgePolicy().Site, devcluster.FirewalledSite)
	}
	if ca := cluster.CAFile(); ca != "" {
		out.print("TLS is enabled. To use it: export HOLDFAST_HTTP_ADDR=https://127.0.0.1:%d HOLDFAST_CA_FILE=%s\n", cfg.HTTPPort+100, ca)
	}
	if file := cluster.TokenFile(); file != "" {
		out.print("ACLs are enabled. To use the management token: export HOLDFAST_TOKEN=$(cat %s)\n", file)
	}
	out.print("Press Ctrl-C to stop the cluster. To simulate a failure, use another terminal%s:\n  holdfast dev cut east    (undo: holdfast dev heal east)\n  holdfast dev kill n1     (undo: holdfast dev start n1)\n",
		dirHint(cluster.Dir()))
	<-ctx.Done()
	return nil
}

// dirHint tells the user where to run further dev commands, or which --dir they need.
func dirHint(dir string) string {
	if usual, err := filepath.Abs(defaultDevDir); err == nil && usual == dir {
		return " in this directory"
	}
	return ", with --dir " + dir
}

// agentEnv returns this process's environment without the HOLDFAST_ variables, which are meant for
// the dev command and not for its nodes.
func agentEnv() []string {
	return slices.DeleteFunc(os.Environ(), func(e string) bool { return strings.HasPrefix(e, cliutil.EnvPrefix+"_") })
}

// devOutput serializes the output of the dev command, because events come from several goroutines.
type devOutput struct {
	mu sync.Mutex
	w  io.Writer
}

func (o *devOutput) print(format string, args ...any) {
	o.mu.Lock()
	defer o.mu.Unlock()
	_, _ = fmt.Fprintf(o.w, format, args...)
}

// event prints a message with a timestamp.
func (o *devOutput) event(sentence string) {
	o.print("%s  %s\n", time.Now().Format(time.TimeOnly), sentence)
}
