// Package agentcmd implements "holdfast agent". It turns flags into a validated Config, and runs a
// node from package agent with the settings that apply to the whole process: garbage collection,
// timer slack, tracing, systemd notifications and configuration reloads.
package agentcmd

import (
	"context"
	"errors"
	"io"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/cmd/holdfast/agent"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/otlp"
	"github.com/holdfast-db/holdfast/command"
)

// Config is the validated configuration of the agent command.
type Config struct {
	agent.Config
	// FaultSwitch is the path of a Unix socket through which a test can cut this node off from the
	// others; see devcluster.ServeFaultSwitch. It is empty in production. Fault injection is
	// enabled in the transport only if it is set.
	FaultSwitch string
	// ConfigFile is the path of the configuration file, or empty if there is none.
	ConfigFile string
	// TimerSlack is how late the process's timers may fire. See WithTimerSlack.
	TimerSlack time.Duration
	// Tracing configures the export of traces, which is off if it has no endpoint.
	Tracing otlp.Config
	// Insecure allows ports beyond loopback that do not authenticate their callers.
	Insecure bool
	// Warnings describes the settings that have no effect, or put files at risk.
	Warnings []string
	// ignoredDataDir is the data-dir of the configuration file, if the node does not use it.
	ignoredDataDir string
	// requiredHost, if set, must be a name of this host at the first start.
	requiredHost string
	// Safeguards names the flags that protect the ports, and that later starts must have too.
	Safeguards []string
}

// Default and maximum of --timer-slack. They are 1/50 and 1/5 of the shortest interval at which
// nodes expect to hear from each other. With a slack of twice the default, a slow disk would
// already delay reads. The reason is that a Go runtime thread holds on to its scheduler slot (its
// P) during the short sleeps in its search for work, and the slack lengthens those sleeps.
const (
	defaultTimerSlack = time.Millisecond
	maxTimerSlack     = 10 * time.Millisecond
)

// Bounds of --leader-priority and --leader-hold-off. Members report twice a second, so a shorter
// hold-off would depend on a single report.
const (
	maxLeaderPriority = 100
	minLeaderHoldOff  = time.Second
)

// Bounds of --max-value. The maximum is limited by the size of a log entry and by the memory of a
// follower.
const (
	minMaxValue = 1 << 10
	maxMaxValue = command.MaxValue
)

// Bounds of --session-ttl-min, --idempotency-retention and --idempotency-bytes. A session expires
// after twice its TTL, and must be able to survive an election. The remembered results of
// idempotent writes are part of every node's state.
const (
	minSessionTTLMin, maxSessionTTLMin                  = time.Second, 24 * time.Hour
	minOnceRetention, maxOnceRetention                  = time.Second, 7 * 24 * time.Hour
	minOnceBytes, maxOnceBytes         cliutil.ByteSize = 1 << 20, 4 << 30
)

// Bounds of the disk health flags. A stall limit below the time that a sync can take on a busy disk
// would cause needless leadership transfers. The minimum reserve has room for a small log segment,
// the ballast file and Raft's votes.
const (
	minStallLimit                                   = 100 * time.Millisecond
	minSlowLimit                                    = time.Millisecond
	minDiskReserve, maxDiskReserve cliutil.ByteSize = 8 << 20, 1 << 40
)

// minHistoryBytes is the minimum of --history-bytes. Below it, a single large write would push out
// all the history that other nodes need to catch up.
const minHistoryBytes = 1 << 20

// minLogOutage is the minimum of --log-retention-outage. It ensures that a node can restart without
// needing a state transfer.
const minLogOutage = time.Minute

// agentFlags holds the agent's flag values before validation.
type agentFlags struct {
	Config
	role, defaultRead         string
	aclDefault                string
	allowClients, allowNodes  []string
	proxies                   []string
	tlsMode                   string
	logLevel, logFormat       string
	maxValue, maxDataSize     cliutil.ByteSize
	sessionBytes              cliutil.ByteSize
	historyBytes, onceBytes   cliutil.ByteSize
	logRetention, catchUpRate cliutil.ByteSize
	wanRate                   cliutil.ByteSize
	diskReserve               cliutil.ByteSize
	removedSafeguards         []string
	initial                   initialFlags
	requireTLS, strict        bool
	withParent, validate      bool
	config                    string
}

// NewCommand returns the agent command, which passes its validated configuration to run.
func NewCommand(run Runner) *cobra.Command {
	defaults := agent.DefaultConfig(command.RoleLearner)
	f := agentFlags{
		Config:   Config{Config: defaults},
		maxValue: cliutil.ByteSize(defaults.MaxValue), historyBytes: cliutil.ByteSize(defaults.History.Bytes),
		logRetention: cliutil.ByteSize(defaults.LogRetention), onceBytes: cliutil.ByteSize(defaults.OnceBytes),
		sessionBytes: cliutil.ByteSize(defaults.SessionBytes), diskReserve: cliutil.ByteSize(defaults.Disk.Reserve),
	}
	cmd := &cobra.Command{
		Use:   "agent --node NAME --site NAME --data-dir DIR [flags]",
		Short: "Run a node",
		Long: `Run a node until it receives SIGTERM or you press Ctrl-C.

holdfast init writes the --config files of a secure cluster. A node refuses to
start if other hosts could use one of its ports without authentication, unless
you add --insecure.

To form a cluster by hand, start its first voters at the home site with the same
--bootstrap-expect, and with each other's addresses in --join. Nodes that you add
later need only --join. A node remembers its cluster after the first start.

You can also set each flag with an environment variable, such as
HOLDFAST_DATA_DIR for --data-dir, or as a key in the --config file. Flags
override variables, and variables override the file.`,
		Example: `  # Start a node that holdfast init has configured
  holdfast agent --config n1/holdfast.yaml

  # Start the first of three voters at the home site by hand
  holdfast agent --node n1 --site home --home --data-dir /var/lib/holdfast \
      --acl --tls auto --tls-secret-file /etc/holdfast/tls-secret \
      --https 10.0.0.1:8501 --http '' --raft 10.0.0.1:8300 \
      --bootstrap-expect 3 --join 10.0.0.2:8300,10.0.0.3:8300

  # Add a learner to a test cluster that has no authentication
  holdfast agent --node e1 --site east --data-dir /var/lib/holdfast --insecure \
      --http 10.1.0.1:8500 --raft 10.1.0.1:8300 --join 10.0.0.1:8300`,
		Args: cliutil.Args(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			f.chooseAddresses(cmd)
			ignored := f.chooseDataDir(cmd)
			cfg, err := f.check()
			cfg.ignoredDataDir = ignored
			cfg.TLS.OffOnPurpose = cfg.TLS.Mode == agent.TLSOff && cmd.Flags().Changed("tls")
			if !cmd.Flags().Changed("tls-cert-lifetime") {
				cfg.TLS.Lifetime = 0 // doctor tells the default from a choice
			}

			if err == nil && cfg.Role == command.RoleEdge {
				err = cfg.checkEdge(cmd.Flags())
			}
			if err == nil {
				err = cfg.checkExposure(cmd.Flags(), f.requireTLS)
			}
			if err == nil {
				err = cfg.checkSafeguards(f.requireTLS, f.removedSafeguards)
			}
			cfg.Warnings = append(cfg.Warnings, cliutil.VisibleSecrets(cmd)...)
			if err != nil {
				return err
			}
			if f.validate {
				return cfg.validatePorts(cmd)
			}

			ctx := cmd.Context()
			cfg.ConfigFile = f.config
			if cfg.ConfigFile == "" {
				cfg.ConfigFile = os.Getenv(cliutil.EnvName("config"))
			}
			cfg.MarkerDirs = markerDirs(cfg.ConfigFile)
			if f.withParent {
				ctx = cancelOnEOF(ctx, cmd.InOrStdin())
			}

			// Status 2 means that no node responded, which does not apply to the agent.
			return cliutil.WithStatus(1, run(ctx, cfg))
		},
	}

	f.add(cmd.Flags())
	return cmd
}

// ErrParentExited is the cause of the shutdown of a node that runs with --with-parent.
var ErrParentExited = errors.New("the parent process has exited")

// cancelOnEOF returns a context that is also cancelled when the reader reaches EOF. The reader is a
// pipe whose write end the parent process holds, so EOF arrives no matter how the parent exits.
func cancelOnEOF(ctx context.Context, in io.Reader) context.Context {
	ctx, cancel := context.WithCancelCause(ctx)
	go func() { // runs until the parent or this process exits
		_, _ = io.Copy(io.Discard, in)
		cancel(ErrParentExited)
	}()
	return ctx
}
