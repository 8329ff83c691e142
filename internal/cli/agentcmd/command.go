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

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/http"
	"github.com/holdfast-db/holdfast/internal/agent"
	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
	"github.com/holdfast-db/holdfast/internal/cli/otlp"
	"github.com/holdfast-db/holdfast/node"
	"github.com/holdfast-db/holdfast/store/disk"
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
	maxMaxValue = 32 << 20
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
	historyBytes, onceBytes   cliutil.ByteSize
	logRetention, catchUpRate cliutil.ByteSize
	wanRate                   cliutil.ByteSize
	diskReserve               cliutil.ByteSize
	withParent, validate      bool
	config                    string
}

// NewCommand returns the agent command, which passes its validated configuration to run.
func NewCommand(run Runner) *cobra.Command {
	f := agentFlags{
		maxValue: command.DefaultMaxValue, historyBytes: cliutil.ByteSize(node.DefaultHistory.Bytes), logRetention: node.DefaultLogRetention,
		onceBytes: http.DefaultOnceBytes, diskReserve: cliutil.ByteSize(disk.DefaultLimits.Reserve),
	}
	cmd := &cobra.Command{
		Use:   "agent --node NAME --site NAME --data-dir DIR [flags]",
		Short: "Run a node",
		Long: `Run a node until it is told to stop (SIGTERM or Ctrl-C).

The first voters of a new cluster, all in the home site, are started with the
same --bootstrap-expect and each other's addresses in --join. Every later node
needs only --join. After its first start a node knows its cluster.

Every flag is also a variable, such as HOLDFAST_DATA_DIR for --data-dir, and a
key of the file that --config names. The command line wins over the environment,
and that over the file.`,
		Example: `  holdfast agent --node n1 --site home --home --data-dir /var/lib/holdfast \
      --http 10.0.0.1:8500 --raft 10.0.0.1:8300 \
      --bootstrap-expect 3 --join 10.0.0.2:8300,10.0.0.3:8300
  holdfast agent --node e1 --site east --data-dir /var/lib/holdfast \
      --http 10.1.0.1:8500 --raft 10.1.0.1:8300 --join 10.0.0.1:8300`,
		Args: cliutil.Args(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			cfg, err := f.check()
			if err != nil || f.validate {
				return err
			}
			ctx := cmd.Context()
			if cfg.ConfigFile = f.config; cfg.ConfigFile == "" {
				cfg.ConfigFile = os.Getenv(cliutil.EnvName("config"))
			}
			if f.withParent {
				ctx = cancelOnEOF(ctx, cmd.InOrStdin())
			}
			// Status 2 means that no node responded, which does not apply to the agent.
			return cliutil.WithStatus(1, run(ctx, cfg))
		},
	}
	fs := cmd.Flags()
	fs.SortFlags = false
	fs.StringVar(&f.Node, "node", "", "name of this node, unique in the cluster")
	fs.StringVar(&f.Site, "site", "", "name of the site it stands at")
	fs.BoolVar(&f.Home, "home", false, "this site is the home site, where the voters are")
	fs.StringVar(&f.role, "role", "", "voter, spare or learner (default: voter with --home, else learner)")
	fs.StringVar(&f.DataDir, "data-dir", "", "directory of this node's data, made if absent")
	fs.StringVar(&f.HTTP, "http", "127.0.0.1:8500", "address to listen at for clients")
	fs.StringVar(&f.HTTPS, "https", "", "address to listen at for clients that speak TLS")
	fs.StringVar(&f.Raft, "raft", "127.0.0.1:8300", "address to listen at for other nodes")
	fs.StringVar(&f.AdvertiseHTTP, "advertise-http", "", "address clients reach this node at (default: --http, or the host of --advertise-raft)")
	fs.StringVar(&f.AdvertiseRaft, "advertise-raft", "", "address other nodes reach this node at (default: --raft)")
	AddTLSFlags(fs, &f.tlsMode, &f.TLS)
	fs.StringVar(&f.TLS.ClientCAFile, "client-ca", "", "file with the authorities of which clients need a certificate at --https")
	fs.StringSliceVar(&f.allowClients, "allow-clients", nil, "ranges of addresses that clients may come from, such as 10.0.0.0/8 (default: all)")
	fs.StringSliceVar(&f.allowNodes, "allow-nodes", nil, "ranges of addresses that other nodes may come from (default: all)")
	fs.StringSliceVar(&f.proxies, "proxies", nil, "ranges of proxies that are believed when they say for whom they ask")
	fs.StringSliceVar(&f.Access.Clients.Names, "http-names", nil, "names at which the web page is opened, beside the host's own")
	fs.IntVar(&f.Access.Clients.Connections, "max-connections", http.DefaultConnections, "connections of clients (0: no limit)")
	fs.IntVar(&f.Access.Clients.PerAddress, "max-connections-per-address", http.DefaultPerAddress, "connections of one address (0: no limit)")
	fs.Float64Var(&f.Access.Clients.Rate, "rate-per-address", 0, "requests per second of one address (0: no limit)")
	fs.BoolVar(&f.ACL.Enabled, "acl", false, "judge requests by their tokens; begin with holdfast acl bootstrap")
	fs.StringVar(&f.aclDefault, "acl-default", "", "what a token may do where no rule says: deny or allow (default deny)")
	fs.StringVar(&f.AuditLog, "audit-log", "", "file for a line of JSON about each request that is refused or for operators")
	fs.IntVar(&f.BootstrapExpect, "bootstrap-expect", 0, "form a new cluster as soon as this many voters see each other")
	fs.StringSliceVar(&f.Join, "join", nil, "address of the node port of a member; several, separated by commas or repeated")
	fs.StringVar(&f.Datacenter, "datacenter", "dc1", "name of the cluster for Consul clients")
	fs.StringVar(&f.LogStore, "log-store", "wal", "how the Raft log is kept: wal or boltdb")
	fs.IntVar(&f.RaftMultiplier, "raft-multiplier", 1, "stretch Raft's timeouts, 1 to 10, for slow hosts and networks")
	fs.IntVar(&f.LeaderPriority, "leader-priority", 0, "of the voters the one with the highest is to lead, 0 to 100")
	fs.DurationVar(&f.LeaderHoldOff, "leader-hold-off", node.DefaultLeaderHoldOff, "how long such a voter must have been fit before this leader hands over to it")
	fs.Var(&f.maxValue, "max-value", "largest value clients may write")
	fs.Var(&f.maxDataSize, "max-data-size", "size of all keys and values from which on puts are refused (0: no limit)")
	fs.DurationVar(&f.History.Age, "history-age", node.DefaultHistory.Age, "keep changes this long")
	fs.Uint64Var(&f.History.Changes, "history-changes", node.DefaultHistory.Changes, "keep at least this many changes")
	fs.Var(&f.historyBytes, "history-bytes", "but no more bytes of changes than this")
	fs.StringVar(&f.defaultRead, "default-read", "stale", "what a read that names no mode is on a learner: stale, or leader as on a voter")
	fs.DurationVar(&f.SessionTTLMin, "session-ttl-min", http.DefaultSessionTTLMin, "shortest TTL of a session that clients may create")
	fs.DurationVar(&f.OnceRetention, "idempotency-retention", http.DefaultOnceRetention, "remember the results of writes with idempotency keys this long")
	fs.Var(&f.onceBytes, "idempotency-bytes", "size of those results from which on such writes are refused")
	fs.Var(&f.logRetention, "log-retention", "size of the log that is kept for nodes that were away")
	fs.DurationVar(&f.LogOutage, "log-retention-outage", node.DefaultLogOutage, "longest absence that is to be made good from the log")
	fs.Var(&f.catchUpRate, "catchup-rate", "bytes per second of all copies sent to other nodes (0: no limit)")
	fs.Var(&f.wanRate, "wan-rate", "bytes per second of replication and copies to each other site (0: no limit)")
	fs.DurationVar(&f.ScrubPeriod, "scrub-period", 24*time.Hour, "read all stored data in this time and look for damage (0: never)")
	fs.DurationVar(&f.Disk.Stall, "disk-stall-limit", disk.DefaultLimits.Stall, "a call to the disk that takes longer than this hangs: a leader hands over")
	fs.DurationVar(&f.Disk.Slow, "slow-disk-limit", disk.DefaultLimits.Slow, "mean time of an append to the log from which a leader hands over to a voter with a better disk")
	fs.Var(&f.diskReserve, "disk-reserve", "free space below which a leader takes no writes that add data, and hands over to a voter that has more")
	fs.StringVar(&f.StandbyDir, "standby-data-dir", "", "empty directory on another disk, entered when that of --data-dir has failed")
	fs.DurationVar(&f.StandbyAfter, "standby-after", 30*time.Second, "enter it also when the disk of --data-dir has hung for this long")
	fs.DurationVar(&f.TimerSlack, "timer-slack", defaultTimerSlack, "how late timers may be, which spares processor time (Linux; 0: as the system has it)")
	fs.StringVar(&f.logLevel, "log-level", "info", "trace, debug, info, warn or error")
	fs.StringVar(&f.logFormat, "log-format", "text", "text or json")
	fs.StringVar(&f.Tracing.Endpoint, "otlp-endpoint", "", "URL of a collector that takes traces by OTLP over HTTP (default: no traces)")
	fs.Float64Var(&f.Tracing.Ratio, "trace-ratio", 0, "part of the requests without a traceparent that is traced, 0 to 1")
	fs.BoolVar(&f.validate, "validate", false, "only check the settings")
	fs.StringVar(&f.config, "config", "", "file with settings (.yaml, .toml or .json)")
	fs.StringVar(&f.FaultSwitch, "fault-switch", "", "unix socket that cuts this node off, for tests")
	fs.BoolVar(&f.withParent, "with-parent", false, "stop when standard input ends")
	for _, hidden := range []string{"fault-switch", "with-parent"} {
		if err := fs.MarkHidden(hidden); err != nil {
			panic(err) // the flag is defined above
		}
	}
	return cmd
}

// ErrParentExited is the cause of the shutdown of a node that runs with --with-parent.
var ErrParentExited = errors.New("the process that started this one has ended")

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
