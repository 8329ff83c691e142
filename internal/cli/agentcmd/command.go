package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/http"
	"github.com/holdfast-db/holdfast/internal/agent"
	"github.com/holdfast-db/holdfast/internal/cli/otlp"
	"github.com/holdfast-db/holdfast/internal/security/pki"
	"github.com/holdfast-db/holdfast/node"
	"github.com/holdfast-db/holdfast/store/disk"
)

// Config is the validated configuration of the agent command.
type agentConfig struct {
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
// nodes expect to hear from each other. At twice the default, a slow disk would delay reads,
// because a runtime thread that sleeps while it looks for work keeps holding its P.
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
	minSessionTTLMin, maxSessionTTLMin          = time.Second, 24 * time.Hour
	minOnceRetention, maxOnceRetention          = time.Second, 7 * 24 * time.Hour
	minOnceBytes, maxOnceBytes         byteSize = 1 << 20, 4 << 30
)

// Bounds of the disk health flags. A stall limit below the time that a sync can take on a busy disk
// would cause needless leadership transfers. The minimum reserve has room for a small log segment,
// the ballast file and Raft's votes.
const (
	minStallLimit                           = 100 * time.Millisecond
	minSlowLimit                            = time.Millisecond
	minDiskReserve, maxDiskReserve byteSize = 8 << 20, 1 << 40
)

// minHistoryBytes is the minimum of --history-bytes. Below it, a single large write would push out
// all the history that other nodes need to catch up.
const minHistoryBytes = 1 << 20

// minLogOutage is the minimum of --log-retention-outage. It ensures that a node can restart without
// needing a state transfer.
const minLogOutage = time.Minute

// agentFlags holds the agent's flag values before validation.
type agentFlags struct {
	agentConfig
	role, defaultRead         string
	aclDefault                string
	allowClients, allowNodes  []string
	proxies                   []string
	tlsMode                   string
	logLevel, logFormat       string
	maxValue, maxDataSize     byteSize
	historyBytes, onceBytes   byteSize
	logRetention, catchUpRate byteSize
	wanRate                   byteSize
	diskReserve               byteSize
	withParent, validate      bool
	config                    string
}

func newAgent(run runner) *cobra.Command {
	f := agentFlags{
		maxValue: command.DefaultMaxValue, historyBytes: byteSize(node.DefaultHistory.Bytes), logRetention: node.DefaultLogRetention,
		onceBytes: http.DefaultOnceBytes, diskReserve: byteSize(disk.DefaultLimits.Reserve),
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
		Args: exactArgs(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			cfg, err := f.check()
			if err != nil || f.validate {
				return err
			}
			ctx := cmd.Context()
			if cfg.ConfigFile = f.config; cfg.ConfigFile == "" {
				cfg.ConfigFile = os.Getenv(envName("config"))
			}
			if f.withParent {
				ctx = cancelOnEOF(ctx, cmd.InOrStdin())
			}
			// Status 2 means that no node responded, which does not apply to the agent.
			return withStatus(1, run(ctx, cfg))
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
	addTLSFlags(fs, &f.tlsMode, &f.TLS)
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

// NamePattern matches valid node, site and datacenter names. Such names are safe to use in fault
// switch addresses, tables, HTTP headers and file names.
var namePattern = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._-]{0,62}$`)

// check validates the flags and returns the resulting configuration.
func (f agentFlags) check() (agentConfig, error) {
	c := f.agentConfig
	c.Version = version
	if token, err := pki.ParseToken(c.TLS.JoinToken); err == nil && c.Site == "" {
		c.Site = token.Site
	}

	for _, name := range []struct{ flag, value string }{{"node", c.Node}, {"site", c.Site}, {"datacenter", c.Datacenter}} {
		if name.value == "" {
			return c, refuse(fmt.Sprintf("give it with --%s or %s", name.flag, envName(name.flag)), "the name of the %s is missing", name.flag)
		}
		if !namePattern.MatchString(name.value) {
			return c, refuse("use up to 63 letters, digits, dots, dashes and underscores, beginning with a letter or digit",
				"--%s %q is not a name", name.flag, name.value)
		}
	}
	c.Role = cmp.Or(command.Role(f.role), command.RoleLearner)
	if f.role == "" && c.Home {
		c.Role = command.RoleVoter
	}
	switch {
	case !c.Role.MayVote() && c.Role != command.RoleLearner:
		return c, refuse("give voter, spare or learner", "--role %q is not known", f.role)
	case c.Role.MayVote() && !c.Home:
		return c, refuse(fmt.Sprintf("start it with --role learner, or with --home if %s is the home site", c.Site),
			"%s would be a %s outside the home site", c.Node, c.Role)
	}

	if c.DataDir == "" {
		return c, refuse("give it with --data-dir or "+envName("data-dir"), "the data directory is missing")
	}
	abs, err := filepath.Abs(c.DataDir)
	if err != nil {
		return c, refuse("give an absolute path", "--data-dir %s cannot be resolved: %w", c.DataDir, err)
	}
	c.DataDir = abs

	if err := cmp.Or(c.checkAddresses(), c.checkTLS(f.tlsMode), f.checkAccess(&c.Access)); err != nil {
		return c, err
	}
	if f.aclDefault != "" && !c.ACL.Enabled {
		return c, refuse("add --acl", "--acl-default says what tokens may do, and nobody asks for them")
	}
	if f.aclDefault != "" && f.aclDefault != "deny" && f.aclDefault != "allow" {
		return c, refuse("give deny or allow", "--acl-default %q is not known", f.aclDefault)
	}
	c.ACL.Allow = f.aclDefault == "allow"
	if c.AuditLog != "" {
		if c.AuditLog, err = filepath.Abs(c.AuditLog); err != nil {
			return c, refuse("give an absolute path", "--audit-log %s cannot be resolved: %w", c.AuditLog, err)
		}
		if isDir(c.AuditLog) {
			return c, refuse("name a file in it, such as "+filepath.Join(c.AuditLog, "audit.log"), "--audit-log %s is a directory", c.AuditLog)
		}
		if dir := filepath.Dir(c.AuditLog); !isDir(dir) {
			return c, refuse("make the directory, or name another file", "--audit-log: there is no directory %s", dir)
		}
	}
	switch {
	case c.BootstrapExpect != 0 && c.BootstrapExpect != 1 && c.BootstrapExpect != 3 && c.BootstrapExpect != 5:
		return c, refuse("give 1, 3 or 5", "--bootstrap-expect %d is not a number of voters", c.BootstrapExpect)
	case c.BootstrapExpect > 0 && c.Role != command.RoleVoter:
		return c, refuse("drop it, or start the node with --home --role voter", "%s is a %s and cannot form a cluster with --bootstrap-expect", c.Node, c.Role)
	case c.BootstrapExpect == 1 && len(c.Join) > 0:
		return c, refuse("drop --join to form a cluster of one, or --bootstrap-expect to join one", "%s would join a cluster and form one of its own", c.Node)
	case c.BootstrapExpect > 1 && len(c.Join) == 0:
		return c, refuse("give the addresses of the other voters with --join", "%s cannot find the other %d voters of --bootstrap-expect", c.Node, c.BootstrapExpect-1)
	}

	c.MaxValue, c.MaxDataSize, c.OnceBytes = int(f.maxValue), uint64(f.maxDataSize), int64(f.onceBytes)
	c.History.Bytes, c.LogRetention, c.Disk.Reserve = uint64(f.historyBytes), uint64(f.logRetention), uint64(f.diskReserve)
	c.CatchUpRate, c.WANRate = int64(f.catchUpRate), int64(f.wanRate)
	c.AskLeader = f.defaultRead == "leader"
	c.LogLevel, c.LogJSON = hclog.LevelFromString(f.logLevel), f.logFormat == "json"
	err = cmp.Or(
		oneOf("--log-store", c.LogStore, "wal", "boltdb"),
		inRange("--raft-multiplier", c.RaftMultiplier, 1, 10),
		inRange("--leader-priority", c.LeaderPriority, 0, maxLeaderPriority),
		atLeast("--leader-hold-off", c.LeaderHoldOff, minLeaderHoldOff),
		inRange("--max-value", f.maxValue, minMaxValue, maxMaxValue),
		require(c.History.Age >= 0 && f.historyBytes >= minHistoryBytes, fmt.Sprintf("give an age from 0 on and at least %v", byteSize(minHistoryBytes)),
			"--history-age %v with --history-bytes %v is out of range", c.History.Age, f.historyBytes),
		oneOf("--default-read", f.defaultRead, "stale", "leader"),
		inRange("--session-ttl-min", c.SessionTTLMin, minSessionTTLMin, maxSessionTTLMin),
		inRange("--idempotency-retention", c.OnceRetention, minOnceRetention, maxOnceRetention),
		inRange("--idempotency-bytes", f.onceBytes, minOnceBytes, maxOnceBytes),
		atLeast("--log-retention-outage", c.LogOutage, minLogOutage),
		require(c.ScrubPeriod == 0 || c.ScrubPeriod >= time.Minute, "give 1m or more, or 0 to switch it off", "--scrub-period %v is out of range", c.ScrubPeriod),
		c.checkDisk(),
		inRange("--disk-reserve", f.diskReserve, minDiskReserve, maxDiskReserve),
		c.checkTracing(),
		require(c.TimerSlack >= 0 && c.TimerSlack <= maxTimerSlack, fmt.Sprintf("give 0 to %v", maxTimerSlack), "--timer-slack %v is out of range", c.TimerSlack),
		require(c.LogLevel != hclog.NoLevel, "give trace, debug, info, warn or error", "--log-level %q is not known", f.logLevel),
		oneOf("--log-format", f.logFormat, "text", "json"),
	)
	return c, err
}

// require returns an error with the given remedy and message unless ok is true.
func require(ok bool, remedy, format string, args ...any) error {
	if ok {
		return nil
	}
	return refuse(remedy, format, args...)
}

func inRange[T cmp.Ordered](flag string, value, least, most T) error {
	return require(least <= value && value <= most, fmt.Sprintf("give %v to %v", least, most), "%s %v is out of range", flag, value)
}

func atLeast(flag string, value, least time.Duration) error {
	return require(value >= least, fmt.Sprintf("give %v or more", least), "%s %v is out of range", flag, value)
}

func oneOf(flag, value string, choices ...string) error {
	return require(slices.Contains(choices, value), "give "+strings.Join(choices, " or "), "%s %q is not known", flag, value)
}

// checkDisk validates the disk's time limits and the standby directory. The caller validates
// --disk-reserve.
func (c *agentConfig) checkDisk() error {
	limit := func(flag string, value, least time.Duration) error {
		return require(value >= least, fmt.Sprintf("give at least %v", least), "%s %v is out of range", flag, value)
	}
	err := cmp.Or(
		limit("--disk-stall-limit", c.Disk.Stall, minStallLimit),
		limit("--slow-disk-limit", c.Disk.Slow, minSlowLimit),
		limit("--standby-after", c.StandbyAfter, c.Disk.Stall),
	)
	if err != nil || c.StandbyDir == "" {
		return err
	}
	abs, err := filepath.Abs(c.StandbyDir)
	switch {
	case err != nil:
		return refuse("give an absolute path", "--standby-data-dir %s cannot be resolved: %w", c.StandbyDir, err)
	case abs == c.DataDir:
		return refuse("give a directory on another disk", "--standby-data-dir and --data-dir are both %s", abs)
	case len(c.Join) == 0:
		return refuse("give --join with the addresses of members", "%s could not enter the cluster again from --standby-data-dir", c.Node)
	}
	c.StandbyDir = abs
	return nil
}

// checkAddresses validates all addresses and sets the defaults of the advertised ones.
func (c *agentConfig) checkAddresses() error {
	for _, a := range []struct{ flag, address string }{{"--http", c.HTTP}, {"--https", c.HTTPS}} {
		if a.address == "" || strings.HasPrefix(a.address, unixScheme) {
			continue
		}
		if err := checkAddress(a.flag, a.address, false); err != nil {
			return err
		}
	}
	if err := checkAddress("--raft", c.Raft, false); err != nil {
		return err
	}
	switch {
	case c.HTTP == "" && c.HTTPS == "":
		return refuse("give --https, or leave --http out", "clients could not reach this node: --http and --https are both empty")
	case c.HTTP == c.Raft:
		return refuse("choose another port for one of them", "--http and --raft are both %s", c.HTTP)
	case c.HTTPS == c.Raft:
		return refuse("choose another port for one of them", "--https and --raft are both %s", c.HTTPS)
	case c.HTTPS == c.HTTP:
		return refuse("choose another port for one of them", "--https and --http are both %s", c.HTTP)
	}
	if c.AdvertiseRaft == "" {
		if anyHost(c.Raft) {
			return refuse("give the address other nodes reach it at with --advertise-raft", "--raft %s listens at every address and names none", c.Raft)
		}
		c.AdvertiseRaft = c.Raft
	}
	if c.AdvertiseHTTP == "" {
		c.AdvertiseHTTP = c.clientAddress()
	}
	if err := checkAddress("--advertise-raft", c.AdvertiseRaft, true); err != nil {
		return err
	}
	if address := strings.TrimPrefix(c.AdvertiseHTTP, "https://"); !strings.HasPrefix(address, unixScheme) {
		if err := checkAddress("--advertise-http", address, true); err != nil {
			return err
		}
	}
	c.Join = slices.DeleteFunc(c.Join, func(a string) bool { return strings.TrimSpace(a) == "" })
	for i, a := range c.Join {
		c.Join[i] = strings.TrimSpace(a)
		if err := checkAddress("--join", c.Join[i], true); err != nil {
			return err
		}
	}
	return nil
}

// UnixScheme is the prefix of a Unix socket address.
const unixScheme = "unix://"

// ClientAddress returns the address at which clients on other hosts reach the node. It prefers the
// plain HTTP port to the HTTPS port.
func (c *agentConfig) clientAddress() string {
	address, scheme := c.HTTP, ""
	if address == "" || strings.HasPrefix(address, unixScheme) && c.HTTPS != "" {
		address, scheme = c.HTTPS, "https://"
	}
	if strings.HasPrefix(address, unixScheme) {
		return address
	}
	if anyHost(address) {
		host, _, _ := net.SplitHostPort(c.AdvertiseRaft)
		_, port, _ := net.SplitHostPort(address)
		address = net.JoinHostPort(host, port)
	}
	return scheme + address
}

// checkAddress rejects an address that is not host:port. If dial is set, the address must also name
// a specific host.
func checkAddress(flag, address string, dial bool) error {
	_, port, err := net.SplitHostPort(address)
	if err != nil {
		return refuse("give host:port", "%s %q is not an address", flag, address)
	}
	switch n, err := strconv.ParseUint(port, 10, 16); {
	case errors.Is(err, strconv.ErrRange), err == nil && n == 0:
		return refuse("give a port from 1 to 65535", "%s %q is not an address: port %s is out of range", flag, address, port)
	case err != nil:
		return refuse("give a port from 1 to 65535", "%s %q has no usable port", flag, address)
	}
	if dial && anyHost(address) {
		return refuse("give the address that others reach", "%s %q names no host", flag, address)
	}
	return nil
}

// anyHost reports whether a listen address stands for all interfaces.
func anyHost(address string) bool {
	host, _, _ := net.SplitHostPort(address)
	ip := net.ParseIP(host)
	return host == "" || (ip != nil && ip.IsUnspecified())
}

var errParentEnded = errors.New("the process that started this one has ended")

// cancelOnEOF returns a context that is also cancelled when in reaches EOF. in is a pipe whose
// write end the parent process holds, so EOF arrives however the parent exits.
func cancelOnEOF(ctx context.Context, in io.Reader) context.Context {
	ctx, cancel := context.WithCancelCause(ctx)
	go func() { // runs until the parent or this process exits
		_, _ = io.Copy(io.Discard, in)
		cancel(errParentEnded)
	}()
	return ctx
}

// ByteSize is a flag value that counts bytes, such as 65536, 64KiB, 64K or 1MiB.
type byteSize int64

var byteUnits = []struct {
	name string
	size byteSize
}{{"GiB", 1 << 30}, {"MiB", 1 << 20}, {"KiB", 1 << 10}, {"G", 1 << 30}, {"M", 1 << 20}, {"K", 1 << 10}, {"B", 1}}

// String formats the size in the largest unit that divides it evenly.
func (b *byteSize) String() string { return fmt.Sprint(*b) }

// Format implements fmt.Formatter, so that a value prints like a pointer.
func (b byteSize) Format(s fmt.State, _ rune) {
	for _, u := range byteUnits[:3] {
		if b != 0 && b%u.size == 0 {
			_, _ = fmt.Fprintf(s, "%d%s", int64(b/u.size), u.name)
			return
		}
	}
	_, _ = fmt.Fprintf(s, "%d", int64(b))
}

// Set parses a size.
func (b *byteSize) Set(text string) error {
	number, size := strings.TrimSpace(text), byteSize(1)
	for _, u := range byteUnits {
		if n, ok := strings.CutSuffix(strings.ToLower(number), strings.ToLower(u.name)); ok {
			number, size = strings.TrimSpace(n), u.size
			break
		}
	}
	n, err := strconv.ParseUint(number, 10, 63)
	if err != nil || n > uint64(math.MaxInt64/size) {
		return errors.New("it must be a size such as 65536, 512KiB or 1MiB")
	}
	*b = byteSize(n) * size
	return nil
}

// Type returns the name of the flag's type for help texts.
func (*byteSize) Type() string { return "size" }

func isDir(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.IsDir()
}
