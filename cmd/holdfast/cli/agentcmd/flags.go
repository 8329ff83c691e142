package agentcmd

import (
	"github.com/spf13/pflag"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/nodeflags"
	"github.com/holdfast-db/holdfast/feature/security/pki"
)

// add defines the agent's flags, in the order of the help. f has their defaults.
func (f *agentFlags) add(flags *pflag.FlagSet) {
	flags.SortFlags = false
	cliutil.InSection(flags, "Node flags", func(fs *pflag.FlagSet) {
		fs.StringVar(&f.Node, "node", "", "`name` of this node, unique in the cluster (required)")
		fs.StringVar(&f.Site, "site", "", "`name` of this node's site (required, unless the join token names it)")
		fs.BoolVar(&f.Home, "home", false, "declare this node's site to be the home site; required for voters and spares")
		fs.StringVar(&f.role, "role", "",
			"`role` of this node: voter, spare, learner or edge (default: voter with --home, edge with an edge's join token, otherwise learner)")
		fs.StringVar(&f.DataDir, "data-dir", "", "`directory` for this node's data, created if missing (required)")
		fs.StringVar(&f.config, "config", "", "configuration `file` (.yaml, .toml or .json)")
		fs.BoolVar(&f.validate, "validate", false, "check the settings and exit without starting the node")
	})

	cliutil.InSection(flags, "Cluster flags", func(fs *pflag.FlagSet) {
		fs.BoolVar(&f.strict, "strict", true,
			"refuse to start after a likely mistake, such as a missing data volume; --strict=false overrides the refusal")
		fs.IntVar(&f.BootstrapExpect, "bootstrap-expect", 0, "number of voters that form a new cluster: 1, 3 or 5")
		fs.StringSliceVar(&f.Join, "join", nil, "peer `addresses` of cluster members, comma-separated or repeated")
		fs.StringVar(&f.initial.tokenHash, "initial-token-hash", "", "SHA-256 `hash` of a new cluster's management token, in place of holdfast acl bootstrap")
		fs.StringVar(&f.initial.backup, "initial-backup", "", "`location` of a new cluster's backup; needs --initial-token-hash")
		fs.StringSliceVar(&f.initial.recipients, "initial-backup-recipient", nil, "age public `keys` for which --initial-backup is encrypted")
		fs.StringVar(&f.Datacenter, "datacenter", f.Datacenter, "datacenter `name` that Consul clients see")
		fs.IntVar(&f.RaftMultiplier, "raft-multiplier", f.RaftMultiplier, "factor for Raft's timeouts, 1 to 10; raise it for slow hosts or networks")
		fs.IntVar(&f.LeaderPriority, "leader-priority", 0, "preference for this voter as the leader, 0 to 100; the highest value wins")
		fs.DurationVar(&f.LeaderHoldOff, "leader-hold-off", f.LeaderHoldOff,
			"time that a voter with a higher priority must be healthy and in sync before this node transfers leadership to it")
	})

	cliutil.InSection(flags, "Network flags", func(fs *pflag.FlagSet) {
		fs.StringVar(&f.HTTP, "http", "127.0.0.1:8500", "listen `address` of the client port")
		fs.StringVar(&f.HTTPS, "https", "", "listen `address` of the client port for HTTPS; needs --tls")
		fs.BoolVar(&f.HTTP2, "http2", false,
			"offer HTTP/2 on the HTTPS port, which is much faster for clients that share connections; header names are then in lower case")
		fs.StringVar(&f.Raft, "raft", "127.0.0.1:8300", "listen `address` of the peer port, for traffic between nodes")
		fs.StringVar(&f.AdvertiseHTTP, "advertise-http", "", "`address` at which clients reach this node (default: --http, or the host of --advertise-raft)")
		fs.StringVar(&f.AdvertiseRaft, "advertise-raft", "", "`address` at which other nodes reach this node (default: --raft)")
		fs.BoolVar(&f.Insecure, "insecure", false, "allow ports beyond loopback that other hosts can use without authentication")
		fs.StringVar(&f.requiredHost, "require-host", "", "host `name` that must resolve to this host when the node first starts")
	})

	cliutil.InSection(flags, "TLS flags", func(fs *pflag.FlagSet) {
		nodeflags.AddTLSFlags(fs, &f.tlsMode, &f.TLS)
		fs.BoolVar(&f.requireTLS, "require-tls", false,
			"reject settings that let other hosts connect without TLS")
		fs.DurationVar(&f.TLS.Lifetime, "tls-cert-lifetime", pki.Lifetime,
			"lifetime of the certificates that this node issues with the cluster secret; they are renewed after two thirds of it")
		fs.StringVar(&f.TLS.ClientCAFile, "client-ca", "",
			"`file` with the CA certificates that verify clients; makes --https require a client certificate (mTLS)")
		fs.StringSliceVar(&f.removedSafeguards, "remove-safeguard", nil,
			"`names` of flags that the node had and now lacks on purpose: client-ca, allow-clients, allow-nodes or require-tls")
	})

	cliutil.InSection(flags, "ACL and audit flags", func(fs *pflag.FlagSet) {
		fs.BoolVar(&f.ACL.Enabled, "acl", false, "enable ACLs; create the first token with holdfast acl bootstrap")
		fs.StringVar(&f.aclDefault, "acl-default", "", "`policy` for requests that no ACL rule matches: deny or allow (default: deny)")
		fs.StringVar(&f.AuditLog, "audit-log", "", "`file` to which denied requests and operator actions are logged as JSON lines")
	})

	cliutil.InSection(flags, "Access and rate limit flags", func(fs *pflag.FlagSet) {
		fs.StringSliceVar(&f.allowClients, "allow-clients", nil, "CIDR `ranges` that may connect to the client ports, such as 10.0.0.0/8 (default: all)")
		fs.StringSliceVar(&f.allowNodes, "allow-nodes", nil, "CIDR `ranges` that may connect to the peer port (default: all)")
		fs.StringSliceVar(&f.proxies, "proxies", nil, "CIDR `ranges` of proxies whose X-Forwarded-For header is trusted")
		fs.StringSliceVar(&f.Access.Clients.Names, "http-names", nil, "additional host `names` under which clients and browsers reach this node")
		fs.IntVar(&f.Access.Clients.Connections, "max-connections", f.Access.Clients.Connections, "maximum number of client connections; 0 means no limit")
		fs.IntVar(&f.Access.Clients.PerAddress, "max-connections-per-address", f.Access.Clients.PerAddress,
			"maximum number of connections from one client address; 0 means no limit")
		fs.Float64Var(&f.Access.Clients.Rate, "rate-per-address", 0, "maximum requests per second from one client address; 0 means no limit")
	})

	cliutil.InSection(flags, "Request flags", func(fs *pflag.FlagSet) {
		fs.Var(&f.maxValue, "max-value", "maximum size of a value, 1KiB to 32MiB")
		fs.Var(&f.maxDataSize, "max-data-size", "quota for the total size of keys and values; 0 means no limit")
		fs.StringVar(&f.defaultRead, "default-read", "stale", "consistency `mode` on a learner for reads that specify none: stale or leader")
		fs.DurationVar(&f.SessionTTLMin, "session-ttl-min", f.SessionTTLMin, "minimum TTL of a session, 1s to 24h")
		fs.DurationVar(&f.OnceRetention, "idempotency-retention", f.OnceRetention,
			"time for which the results of writes with idempotency keys are kept, 1s to 168h")
		fs.Var(&f.sessionBytes, "session-bytes", "total size of sessions and lock waiters that ACL tokens share, 1MiB to 4GiB")
		fs.Var(&f.onceBytes, "idempotency-bytes", "maximum total size of the kept results of writes with idempotency keys, 1MiB to 4GiB")
	})

	cliutil.InSection(flags, "History and replication flags", func(fs *pflag.FlagSet) {
		fs.DurationVar(&f.History.Age, "history-age", f.History.Age, "minimum time for which changes are kept in the history")
		fs.Uint64Var(&f.History.Changes, "history-changes", f.History.Changes, "minimum number of changes that are kept in the history")
		fs.Var(&f.historyBytes, "history-bytes", "maximum size of retained history; overrides --history-age and --history-changes")
		fs.Var(&f.logRetention, "log-retention", "maximum size of the Raft log that is kept for absent nodes")
		fs.DurationVar(&f.LogOutage, "log-retention-outage", f.LogOutage, "longest outage after which a node can catch up from the Raft log")
		fs.Var(&f.catchUpRate, "catchup-rate", "bandwidth limit for all state transfers that this node sends, in bytes per second; 0 means no limit")
		fs.Var(&f.wanRate, "wan-rate", "bandwidth limit for replication and state transfers to each other site, in bytes per second; 0 means no limit")
	})

	cliutil.InSection(flags, "Disk flags", func(fs *pflag.FlagSet) {
		fs.StringVar(&f.LogStore, "log-store", f.LogStore, "storage `format` of the Raft log: wal or boltdb")
		fs.DurationVar(&f.ScrubPeriod, "scrub-period", f.ScrubPeriod, "period in which all stored data is checked for corruption; 0 disables the check")
		fs.DurationVar(&f.Disk.Stall, "disk-stall-limit", f.Disk.Stall,
			"time after which a disk operation counts as stalled, which makes a leader give up leadership")
		fs.DurationVar(&f.Disk.Slow, "slow-disk-limit", f.Disk.Slow, "mean latency of Raft log appends at which the disk counts as slow")
		fs.Var(&f.diskReserve, "disk-reserve", "free space below which the disk counts as full")
		fs.StringVar(&f.StandbyDir, "standby-data-dir", "", "empty `directory` on another disk, used if the disk of --data-dir fails; needs --join")
		fs.DurationVar(&f.StandbyAfter, "standby-after", f.StandbyAfter,
			"time for which the disk of --data-dir must be stalled before the node switches to --standby-data-dir")
	})

	cliutil.InSection(flags, "Logging, tracing and process flags", func(fs *pflag.FlagSet) {
		fs.StringVar(&f.logLevel, "log-level", f.LogLevel.String(), "log `level`: trace, debug, info, warn or error")
		fs.StringVar(&f.logFormat, "log-format", "text", "log `format`: text or json")
		fs.StringVar(&f.Tracing.Endpoint, "otlp-endpoint", "", "`URL` of an OTLP/HTTP collector for traces (default: no tracing)")
		fs.Float64Var(&f.Tracing.Ratio, "trace-ratio", 0, "fraction of the requests without a traceparent header that are traced, 0 to 1")
		fs.DurationVar(&f.TimerSlack, "timer-slack", defaultTimerSlack,
			"maximum delay of timers, up to 10ms, which saves CPU time on Linux; 0 keeps the system's setting")
		fs.StringVar(&f.FaultSwitch, "fault-switch", "", "Unix socket through which tests cut this node off")
		fs.BoolVar(&f.withParent, "with-parent", false, "stop when standard input is closed")
	})

	flags.Lookup("fault-switch").Hidden = true
	flags.Lookup("with-parent").Hidden = true
}

// Reloadable lists the settings that WatchConfig applies without a restart.
var Reloadable = []string{
	"allow-clients", "allow-nodes", "proxies", "http-names", "max-connections", "max-connections-per-address", "rate-per-address", "log-level",
}

// Details holds the limits and trade-offs of the settings, by flag. The reference shows them after
// the flag's help.
var Details = map[string]string{
	"tls-secret-file": "Alternatively, put the secret in " + nodeflags.SecretVariable + ". No flag takes the secret itself, because other " +
		"users of the host can see command lines.",
	"node": "The name is fixed for the data directory. The cluster rejects the name of a running node, but a new node " +
		"can take over the name of a dead one.",
	"site": "The site is fixed for the data directory.",
	"home": "The cluster rejects voters and spares at any other site.",
	"role": "More voters tolerate more failures, but each write waits for more disks. A voter that restarts as a " +
		"learner loses its vote. An edge is not a member, and cannot use the data directory of one.",
	"data-dir": "Only one process can use the directory at a time. A node that starts with an empty directory joins as a " +
		"new member.",
	"bootstrap-expect": "The cluster forms once exactly this many voters with the same value have met. With 0 the node never forms" +
		" a cluster, and a node that already has a cluster ignores the setting. The value 1 excludes --join, and " +
		"such a node forms a new cluster if it loses its disk, so replace the setting with --join once you have " +
		"added voters.",
	"config": "A path in the file is relative to the working directory, unless it begins with `" + cliutil.ConfigDir + "`, which stands " +
		"for the directory of the file.",
	"initial-token-hash": "It needs --acl and --tls, and must be the same on all first voters. A cluster that has had tokens or keys, or " +
		"was restored, does not get the token. The node allows an ACL bootstrap only after holdfast acl reset. " +
		"A member writes a `cluster-formed-*` file next to its configuration file, or in `" + markerDirVariable + "` if that is set. " +
		"A voter that finds this file, or a backup in --initial-backup, never forms a cluster.",
	"initial-backup": "It is stored once, together with the initial token. Use holdfast backup set to change it afterwards.",
	"join":           "The node retries them until it has joined. List all voters, so that joining works while some are down.",
	"datacenter": "Clients can pass it as dc. The first voters fix the name, and the cluster rejects a node that has a " +
		"different one.",
	"raft-multiplier": "Use the same value on all voters. At 1, the voters replace a leader that is silent for 300 ms, and a " +
		"leader that cannot reach a majority for 500 ms steps down. A larger value avoids needless elections, but " +
		"detects a silent leader later. A leader whose process has exited is always replaced immediately.",
	"leader-priority": "Use it to keep the leader on a faster host, or near the clients that write.",
	"leader-hold-off": "The minimum is 1s. A shorter time transfers sooner, but causes more leader changes when a host is " +
		"unstable.",
	"http": "The default accepts connections only from this host. A Unix socket is written as " +
		"unix:///run/holdfast.sock.",
	"raft": "The default accepts connections only from this host.",
	"insecure": "Without it, a client port beyond loopback needs ACLs that deny by default, or --client-ca on HTTPS, and a peer port " +
		"needs a cluster that requires TLS. It turns no authentication off.",
	"advertise-http":   "Set it if the node is behind NAT.",
	"advertise-raft":   "It is required if --raft listens on all interfaces. It can change at a restart.",
	"http-names":       "The names that a node starts with are also added to its --tls auto certificate.",
	"max-connections":  "Each stream and each blocking query uses one connection.",
	"rate-per-address": "Further requests get status 429 with a Retry-After header.",
	"max-value":        "Use the same value on all nodes. Raising it also raises the limit of a transaction. Replicating large values delays all other writes.",
	"max-data-size": "At the quota, puts fail with status 507. Reads and deletes continue, and deleting keys helps immediately." +
		" The leader's setting applies, so use the same value on all voters.",
	"default-read": "Use leader for clients that expect to read immediately what was written elsewhere, as on a voter. Their " +
		"reads then fail after 7 s if there is no leader.",
	"session-ttl-min": "Use the same value on all nodes. A client that cannot renew its session for twice the TTL loses its " +
		"locks, so leave time for an election.",
	"idempotency-retention": "The setting of the node that receives the request applies.",
	"idempotency-bytes":     "At the limit, such writes fail with status 429. No result is dropped early.",
	"history-age":           "A change is kept as long as either --history-age or --history-changes covers it.",
	"history-bytes":         "The minimum is 1MiB. Less history is kept when a voter's disk is nearly full.",
	"log-retention": "A node that has missed more needs a state transfer. The last 256 entries are always kept, up to 64 MiB. " +
		"Less is kept when the disk is low on space. The wal log store frees space in steps of 64 MiB.",
	"log-retention-outage": "The minimum is 1m. After a longer outage, a node gets an incremental state transfer, which makes the " +
		"leader read more but sends fewer bytes over the link. Until the process has run this long, only " +
		"--log-retention limits the log.",
	"catchup-rate": "Use it to keep a low-bandwidth link usable.",
	"wan-rate": "Heartbeats, votes and forwarded requests are never delayed. Set it on every voter, because any of them " +
		"can become the leader. On learners, it limits jobs.",
	"log-store": "wal is faster, while boltdb is a single file that other tools can read. After a change, the node converts" +
		" its log at the next start.",
	"scrub-period": "The minimum is 1m. On an edge, it is the period in which the data is compared with the upstream's, and the default is 1h.",
	"disk-stall-limit": "The minimum is 100ms. An operation that moves much data gets five times as long. A shorter limit replaces" +
		" the leader sooner, but also after a brief delay.",
	"slow-disk-limit": "A leader with a slow disk transfers leadership to a voter whose disk is healthy and at least twice as " +
		"fast. The minimum is 1ms.",
	"disk-reserve": "A leader with a full disk rejects writes that add data, and transfers leadership to a voter with more " +
		"space. The minimum is 8MiB. A quarter of the reserve is held in the file ballast in the data directory.",
	"standby-after": "The minimum is the value of --disk-stall-limit.",
	"log-level":     "debug also shows failed requests, and why joining takes long.",
	"log-format":    "The log goes to standard error.",
	"otlp-endpoint": "Put the collector's credentials in OTEL_EXPORTER_OTLP_HEADERS.",
	"timer-slack": "The system's default is 50 µs. Unless systemd's TimerSlackNSec= already allows as much, the process " +
		"executes itself once more at startup, with the same process ID.",
}
