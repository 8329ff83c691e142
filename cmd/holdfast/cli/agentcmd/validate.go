package agentcmd

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/nodeflags"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/security/pki"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

// check validates the flags and returns the resulting configuration.
func (f agentFlags) check() (Config, error) {
	c := f.Config
	c.Version, c.StartAnyway = cliutil.Version, !f.strict
	if token, err := pki.ParseToken(c.TLS.JoinToken); err == nil {
		c.Site = cmp.Or(c.Site, token.Site)
		if token.Role == command.RoleEdge {
			f.role = cmp.Or(f.role, string(command.RoleEdge))
		}
	}

	for _, name := range []struct{ flag, value string }{{"node", c.Node}, {"site", c.Site}, {"datacenter", c.Datacenter}} {
		if name.value == "" {
			return c, problem.New(fmt.Sprintf("set it with --%s or %s", name.flag, cliutil.EnvName(name.flag)), "the name of the %s is missing", name.flag)
		}
		if err := nodeflags.CheckName(name.flag, name.value); err != nil {
			return c, err
		}
	}
	c.Role = cmp.Or(command.Role(f.role), command.RoleLearner)
	if f.role == "" && c.Home {
		c.Role = command.RoleVoter
	}
	switch {
	case c.Role == command.RoleEdge:
	case !c.Role.MayVote() && c.Role != command.RoleLearner:
		return c, problem.New("use voter, spare, learner or edge", "--role %q is not valid", f.role)
	case c.Role.MayVote() && !c.Home:
		return c, problem.New(fmt.Sprintf("start it with --role learner, or with --home if %s is the home site", c.Site),
			"%s would be a %s outside the home site", c.Node, c.Role)
	}

	var err error
	if c.DataDir == "" {
		return c, problem.New("set it with --data-dir or "+cliutil.EnvName("data-dir"), "the data directory is missing")
	}
	abs, err := filepath.Abs(c.DataDir)
	if err != nil {
		return c, problem.New("use an absolute path", "--data-dir %s cannot be resolved: %w", c.DataDir, err)
	}
	c.DataDir = abs

	if err := cmp.Or(c.checkAddresses(), c.checkTLS(f.tlsMode), f.checkAccess(&c.Access)); err != nil {
		return c, err
	}
	if f.aclDefault != "" && !c.ACL.Enabled {
		return c, problem.New("add --acl", "--acl-default has no effect while ACLs are disabled")
	}
	if f.aclDefault != "" && f.aclDefault != "deny" && f.aclDefault != "allow" {
		return c, problem.New("use deny or allow", "--acl-default %q is not valid", f.aclDefault)
	}
	c.ACL.Allow = f.aclDefault == "allow"
	if c.AuditLog != "" {
		if c.AuditLog, err = filepath.Abs(c.AuditLog); err != nil {
			return c, problem.New("use an absolute path", "--audit-log %s cannot be resolved: %w", c.AuditLog, err)
		}
		if isDir(c.AuditLog) {
			return c, problem.New("name a file in it, such as "+filepath.Join(c.AuditLog, "audit.log"), "--audit-log %s is a directory", c.AuditLog)
		}
		if dir := filepath.Dir(c.AuditLog); !isDir(dir) {
			return c, problem.New("create the directory, or choose another file", "--audit-log: there is no directory %s", dir)
		}
	}
	switch {
	case c.BootstrapExpect != 0 && c.BootstrapExpect != 1 && c.BootstrapExpect != 3 && c.BootstrapExpect != 5:
		return c, problem.New("use 1, 3 or 5", "--bootstrap-expect %d is not a supported number of voters", c.BootstrapExpect)
	case c.BootstrapExpect > 0 && c.Role != command.RoleVoter:
		return c, problem.New("start a voter with --home (home: true in a configuration file) and no other --role, or remove --bootstrap-expect",
			"%s is a %s and cannot form a cluster with --bootstrap-expect", c.Node, c.Role)
	case c.BootstrapExpect == 1 && len(c.Join) > 0:
		return c, problem.New("remove --join to form a single-node cluster, or remove --bootstrap-expect to join a cluster",
			"%s cannot both join a cluster and form its own", c.Node)
	case c.BootstrapExpect > 1 && len(c.Join) == 0:
		return c, problem.New("list the addresses of the other voters in --join",
			"%s cannot find the other %d voters of --bootstrap-expect", c.Node, c.BootstrapExpect-1)
	}

	c.MaxValue, c.MaxDataSize, c.OnceBytes = int(f.maxValue), uint64(f.maxDataSize), int64(f.onceBytes)
	c.SessionBytes = int64(f.sessionBytes)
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
		require(c.History.Age >= 0 && f.historyBytes >= minHistoryBytes,
			fmt.Sprintf("use an age of 0 or more and a size of at least %v", cliutil.ByteSize(minHistoryBytes)),
			"--history-age %v with --history-bytes %v is out of range", c.History.Age, f.historyBytes),
		oneOf("--default-read", f.defaultRead, "stale", "leader"),
		inRange("--session-ttl-min", c.SessionTTLMin, minSessionTTLMin, maxSessionTTLMin),
		inRange("--idempotency-retention", c.OnceRetention, minOnceRetention, maxOnceRetention),
		inRange("--session-bytes", f.sessionBytes, minOnceBytes, maxOnceBytes),
		inRange("--idempotency-bytes", f.onceBytes, minOnceBytes, maxOnceBytes),
		atLeast("--log-retention-outage", c.LogOutage, minLogOutage),
		require(c.ScrubPeriod == 0 || c.ScrubPeriod >= time.Minute, "use 1m or more, or 0 to disable scrubbing",
			"--scrub-period %v is out of range", c.ScrubPeriod),
		c.checkDisk(),
		f.initial.check(&c),
		inRange("--disk-reserve", f.diskReserve, minDiskReserve, maxDiskReserve),
		c.checkTracing(),
		require(c.TimerSlack >= 0 && c.TimerSlack <= maxTimerSlack, fmt.Sprintf("use 0 to %v", maxTimerSlack),
			"--timer-slack %v is out of range", c.TimerSlack),
		require(c.LogLevel != hclog.NoLevel, "use trace, debug, info, warn or error", "--log-level %q is not valid", f.logLevel),
		oneOf("--log-format", f.logFormat, "text", "json"),
	)
	c.warnOfFilesInDataDir()
	return c, err
}

// warnOfFilesInDataDir adds a warning for each path that must outlive the data directory, but is inside it.
func (c *Config) warnOfFilesInDataDir() {
	paths := []struct{ flag, path string }{
		{"--audit-log", c.AuditLog},
		{"--standby-data-dir", c.StandbyDir},
		{"--tls-secret-file", c.TLS.SecretFile},
	}
	for _, f := range paths {
		if abs, _ := filepath.Abs(f.path); f.path != "" && strings.HasPrefix(abs, c.DataDir+"/") {
			c.Warnings = append(c.Warnings, fmt.Sprintf("%s %s is inside the data directory, and is lost when that is emptied or replaced; move it elsewhere",
				f.flag, f.path))
		}
	}
}

// require returns an error with the given remedy and message unless ok is true.
func require(ok bool, remedy, format string, args ...any) error {
	if ok {
		return nil
	}
	return problem.New(remedy, format, args...)
}

func inRange[T cmp.Ordered](flag string, value, least, most T) error {
	return require(least <= value && value <= most, fmt.Sprintf("use %v to %v", least, most), "%s %v is out of range", flag, value)
}

func atLeast(flag string, value, least time.Duration) error {
	return require(value >= least, fmt.Sprintf("use %v or more", least), "%s %v is out of range", flag, value)
}

func oneOf(flag, value string, choices ...string) error {
	return require(slices.Contains(choices, value), "use "+strings.Join(choices, " or "), "%s %q is not valid", flag, value)
}

// checkDisk validates the disk's time limits and the standby directory. The caller validates
// --disk-reserve.
func (c *Config) checkDisk() error {
	limit := func(flag string, value, least time.Duration) error {
		return require(value >= least, fmt.Sprintf("use at least %v", least), "%s %v is out of range", flag, value)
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
		return problem.New("use an absolute path", "--standby-data-dir %s cannot be resolved: %w", c.StandbyDir, err)
	case abs == c.DataDir:
		return problem.New("use a directory on another disk", "--standby-data-dir and --data-dir are both %s", abs)
	case len(c.Join) == 0:
		return problem.New("list the addresses of members in --join", "%s needs --join to rejoin the cluster from --standby-data-dir", c.Node)
	}
	c.StandbyDir = abs
	return nil
}

// checkAddresses validates all addresses and sets the defaults of the advertised ones.
func (c *Config) checkAddresses() error {
	for _, a := range []struct{ flag, address string }{{"--http", c.HTTP}, {"--https", c.HTTPS}} {
		if a.address == "" || strings.HasPrefix(a.address, cliutil.UnixScheme) {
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
		return problem.New("set --https, or remove the empty --http", "clients could not reach this node: --http and --https are both empty")
	case c.HTTP == c.Raft:
		return problem.New("choose another port for one of them", "--http and --raft are both %s", c.HTTP)
	case c.HTTPS == c.Raft:
		return problem.New("choose another port for one of them", "--https and --raft are both %s", c.HTTPS)
	case c.HTTPS == c.HTTP:
		return problem.New("choose another port for one of them", "--https and --http are both %s", c.HTTP)
	}

	if c.AdvertiseRaft == "" {
		if anyHost(c.Raft) {
			return problem.New("set --advertise-raft to the address at which other nodes reach this node",
				"--raft %s listens on all interfaces, so this node's address is unknown", c.Raft)
		}
		c.AdvertiseRaft = c.Raft
	}
	if c.AdvertiseHTTP == "" {
		c.AdvertiseHTTP = c.ClientAddress()
	}
	if err := checkAddress("--advertise-raft", c.AdvertiseRaft, true); err != nil {
		return err
	}
	if address := strings.TrimPrefix(c.AdvertiseHTTP, "https://"); !strings.HasPrefix(address, cliutil.UnixScheme) {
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

// ClientAddress returns the address at which clients on other hosts reach the node. It prefers the
// plain HTTP port to the HTTPS port.
func (c *Config) ClientAddress() string {
	address, scheme := c.HTTP, ""
	if address == "" || (strings.HasPrefix(address, cliutil.UnixScheme) && c.HTTPS != "") {
		address, scheme = c.HTTPS, "https://"
	}
	if strings.HasPrefix(address, cliutil.UnixScheme) {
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
		return problem.New("use host:port", "%s %q is not an address", flag, address)
	}
	switch n, err := strconv.ParseUint(port, 10, 16); {
	case errors.Is(err, strconv.ErrRange), err == nil && n == 0:
		return problem.New("use a port from 1 to 65535", "%s %q is not an address: port %s is out of range", flag, address, port)
	case err != nil:
		return problem.New("use a port from 1 to 65535", "%s %q has no usable port", flag, address)
	}
	if dial && anyHost(address) {
		return problem.New("use an address that other hosts can reach", "%s %q does not name a specific host", flag, address)
	}
	return nil
}

// anyHost reports whether a listen address stands for all interfaces.
func anyHost(address string) bool {
	host, _, _ := net.SplitHostPort(address)
	ip := net.ParseIP(host)
	return host == "" || (ip != nil && ip.IsUnspecified())
}

func isDir(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.IsDir()
}
