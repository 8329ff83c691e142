package cli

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

	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
	"github.com/holdfast-db/holdfast/internal/devtools/devcluster"
)

const (
	defaultDevDir   = "holdfast-dev"
	defaultHTTPPort = 8500
	defaultRaftPort = 8300
)

func newDev() *cobra.Command {
	var (
		cfg devcluster.Config
		dir string
	)
	cmd := &cobra.Command{
		Use:   "dev",
		Short: "Run a cluster of three sites on this machine",
		Long: `Run a cluster of three sites on this machine until Ctrl-C: the voters n1, n2 and
n3 in the site home, the learner e1 in east and w1 in west, each a process of its
own. Print where they are, then what happens.

Break it and mend it from another terminal with dev cut, heal, kill and start.
The data of every node is in --dir, ./holdfast-dev by default, and is used again by
the next run; the logs beside it begin anew. A node that ends is reported and
stays down until dev start.`,
		Example: `  holdfast dev
  holdfast dev cut east      from another terminal: the link to the site is cut
  holdfast dev kill n1       kill -9
  holdfast dev start n1
  holdfast dev heal east`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			cfg.Dir = dir
			cfg.HTTPPortChosen, cfg.RaftPortChosen = cmd.Flags().Changed("http-port"), cmd.Flags().Changed("raft-port")
			return runDev(cmd, cfg)
		},
	}
	cmd.PersistentFlags().StringVar(&dir, "dir", defaultDevDir, "directory of the cluster")
	fs := cmd.Flags()
	fs.IntVar(&cfg.HTTPPort, "http-port", defaultHTTPPort, "first of five ports for clients")
	fs.IntVar(&cfg.RaftPort, "raft-port", defaultRaftPort, "first of five ports for traffic between nodes")
	fs.StringVar(&cfg.LogStore, "log-store", "wal", "how the nodes keep the Raft log: wal or boltdb")
	fs.StringVar(&cfg.LogLevel, "log-level", "info", "of the nodes' logs: trace, debug, info, warn or error")
	fs.BoolVar(&cfg.ACL, "acl", false, "judge requests by their tokens, and make a first one")
	fs.BoolVar(&cfg.TLS, "tls", false, "encrypt all connections; clients with TLS are served 100 ports above the others")
	return group(cmd,
		devAction(&dir, "cut", "SITE", "Cut a site off from the others", "All traffic between the site's nodes and the others stops, silently."),
		devAction(&dir, "heal", "SITE", "Let a site be reached again", "Undo dev cut."),
		devAction(&dir, "kill", "NODE", "Kill a node (SIGKILL)", "The node's process ends at once, without any chance to tidy up."),
		devAction(&dir, "start", "NODE", "Start a node that has ended", "The node starts with the data it had."),
		newDevStatus(&dir),
	)
}

// devAction returns a subcommand that sends a request to the running dev cluster.
func devAction(dir *string, do, what, short, long string) *cobra.Command {
	return &cobra.Command{
		Use:   do + " " + what,
		Short: short,
		Long:  long,
		Args:  cliutil.Args(1, 1),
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
		Use:   "status",
		Short: "Show the nodes and their processes",
		Args:  cliutil.Args(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			nodes, err := devcluster.Nodes(*dir)
			if err != nil {
				return err
			}
			if asJSON {
				return cliutil.WriteJSON(cmd.OutOrStdout(), nodes)
			}
			return cliutil.Table(cmd.OutOrStdout(), devRows(nodes))
		},
	}
	cmd.Flags().BoolVar(&asJSON, "json", false, "print JSON")
	return cmd
}

func devRows(nodes []devcluster.NodeState) [][]string {
	rows := [][]string{{"NODE", "SITE", "ROLE", "STATE", "URL", "NODE PORT", "PID"}}
	for _, n := range nodes {
		pid := ""
		if n.PID > 0 {
			pid = strconv.Itoa(n.PID)
		}
		rows = append(rows, []string{n.Name, n.Site, string(n.Role), n.State, n.URL, n.Raft, pid})
	}
	return rows
}

func runDev(cmd *cobra.Command, cfg devcluster.Config) (err error) {
	if cfg.Binary, err = os.Executable(); err != nil {
		return fmt.Errorf("find this program's file: %w", err)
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

	out.print("starting five nodes in %s\n", cluster.Dir())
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
	if ca := cluster.CAFile(); ca != "" {
		out.print("Nodes speak TLS. For clients: curl --cacert %s https://127.0.0.1:%d/v1/kv/?keys\n", ca, cfg.HTTPPort+100)
	}
	if file := cluster.TokenFile(); file != "" {
		out.print("Requests need a token. One that may do everything: export CONSUL_HTTP_TOKEN=$(cat %s)\n", file)
	}
	out.print("Ctrl-C stops the cluster. From another terminal%s: holdfast dev cut east, heal east, kill n1, start n1, status.\n", dirHint(cluster.Dir()))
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
// the dev command and not for its five nodes.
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
