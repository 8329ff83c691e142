package agentcmd_test

import (
	"context"
	"errors"
	"net/netip"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/holdfast-db/holdfast/cmd/holdfast/agent"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/agentcmd"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/http"
	"github.com/holdfast-db/holdfast/store/disk"
)

func TestAgent_BuildsConfigFromFlags(t *testing.T) {
	dir := t.TempDir()
	got, r := clitest.ParseAgent(t, "--node", "n1", "--site", "berlin", "--home", "--data-dir", dir,
		"--http", "0.0.0.0:8500", "--raft", "[::]:8300", "--advertise-raft", "n1.example:8300",
		"--bootstrap-expect", "3", "--join", "n2:8300,n3:8300", "--join", "n4:8300",
		"--log-store", "boltdb", "--log-level", "debug", "--log-format", "json",
		"--raft-multiplier", "2", "--leader-priority", "7", "--leader-hold-off", "2m", "--max-value", "1MiB", "--max-data-size", "20GiB",
		"--history-age", "2h", "--history-changes", "5000000", "--history-bytes", "6GiB", "--log-retention", "1GiB", "--log-retention-outage", "48h", "--wan-rate", "5MiB",
		"--default-read", "leader", "--session-ttl-min", "1s", "--idempotency-retention", "1h", "--idempotency-bytes", "1GiB", "--session-bytes", "1MiB",
		"--catchup-rate", "10MiB", "--scrub-period", "0", "--datacenter", "eu", "--fault-switch", "/run/x.sock",
		"--disk-stall-limit", "2s", "--slow-disk-limit", "50ms", "--disk-reserve", "1GiB", "--standby-data-dir", "/mnt/other", "--standby-after", "1m",
		"--timer-slack", "2ms", "--https", "n1.example:8501", "--tls", "auto", "--tls-secret-file", "/etc/secret", "--client-ca", "/etc/ca",
		"--allow-clients", "10.1.2.3/8, 192.0.2.1", "--allow-nodes", "fd00::/8", "--proxies", "10.0.0.1", "--http-names", "KV.example",
		"--max-connections", "7", "--max-connections-per-address", "6", "--rate-per-address", "5.5")
	want := agentcmd.Config{
		Node: "n1", Site: "berlin", Home: true, Role: command.RoleVoter, DataDir: dir,
		HTTP: "0.0.0.0:8500", HTTPS: "n1.example:8501", Raft: "[::]:8300",
		TLS: agent.TLS{Mode: agent.TLSAuto, SecretFile: "/etc/secret", ClientCAFile: "/etc/ca"},
		Access: agent.Access{
			Clients: http.Access{
				Allow: []netip.Prefix{netip.MustParsePrefix("10.0.0.0/8"), netip.MustParsePrefix("192.0.2.1/32")}, Proxies: []netip.Prefix{netip.MustParsePrefix("10.0.0.1/32")},
				Names: []string{"kv.example"}, Connections: 7, PerAddress: 6, Rate: 5.5,
			},
			Nodes: []netip.Prefix{netip.MustParsePrefix("fd00::/8")},
		},
		AdvertiseHTTP: "n1.example:8500", AdvertiseRaft: "n1.example:8300",
		BootstrapExpect: 3, Join: []string{"n2:8300", "n3:8300", "n4:8300"}, Datacenter: "eu",
		LogStore: "boltdb", RaftMultiplier: 2, LeaderPriority: 7, LeaderHoldOff: 2 * time.Minute, MaxValue: 1 << 20, MaxDataSize: 20 << 30,
		History: command.Retention{Age: 2 * time.Hour, Changes: 5_000_000, Bytes: 6 << 30}, LogRetention: 1 << 30, LogOutage: 48 * time.Hour, CatchUpRate: 10 << 20, WANRate: 5 << 20,
		AskLeader: true, SessionTTLMin: time.Second, OnceRetention: time.Hour, OnceBytes: 1 << 30, SessionBytes: 1 << 20,
		Disk:       disk.Limits{Stall: 2 * time.Second, Slow: 50 * time.Millisecond, Reserve: 1 << 30},
		StandbyDir: "/mnt/other", StandbyAfter: time.Minute,
		LogLevel: hclog.Debug, LogJSON: true,
		Version: cliutil.Version, FaultSwitch: "/run/x.sock", TimerSlack: 2 * time.Millisecond, Safeguards: []string{"allow-clients", "allow-nodes", "client-ca"}}
	got.Warnings = nil // see TestAgent_ReportsOpenPorts
	if !reflect.DeepEqual(got, want) {
		t.Errorf("%+v\ngot  %+v\nwant %+v", r, got, want)
	}
}

func TestAgent_Defaults(t *testing.T) {
	got, r := clitest.ParseAgent(t, "--node", "e1", "--site", "east", "--data-dir", "data", "--join", "n1:8300")
	abs, err := filepath.Abs("data")
	if err != nil {
		t.Fatal(err)
	}
	want := agentcmd.Config{
		Node: "e1", Site: "east", Role: command.RoleLearner, DataDir: abs,
		TLS: agent.TLS{Mode: agent.TLSOff}, Access: agent.Access{Clients: http.Access{Connections: http.DefaultConnections, PerAddress: http.DefaultPerAddress}},
		HTTP: "127.0.0.1:8500", Raft: "127.0.0.1:8300", AdvertiseHTTP: "127.0.0.1:8500", AdvertiseRaft: "127.0.0.1:8300",
		Join: []string{"n1:8300"}, Datacenter: "dc1", LogStore: "wal", RaftMultiplier: 1, LeaderHoldOff: 30 * time.Second, MaxValue: command.DefaultMaxValue,
		History: command.Retention{Age: time.Hour, Changes: 1_000_000, Bytes: 1 << 30}, LogRetention: 512 << 20, LogOutage: 24 * time.Hour, ScrubPeriod: 24 * time.Hour,
		SessionTTLMin: 10 * time.Second, OnceRetention: 15 * time.Minute, OnceBytes: 64 << 20, SessionBytes: 32 << 20,
		Disk: disk.Limits{Stall: 1500 * time.Millisecond, Slow: 250 * time.Millisecond, Reserve: 128 << 20}, StandbyAfter: 30 * time.Second,
		LogLevel: hclog.Info, Version: cliutil.Version, TimerSlack: time.Millisecond}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("%+v\ngot  %+v\nwant %+v", r, got, want)
	}
}

func TestAgent_RejectsInvalidFlags(t *testing.T) {
	base := "--node=n1 --site=home --home --data-dir=d "
	for args, parts := range map[string][]string{
		"--site=home --data-dir=d":                        {"name of the node", "HOLDFAST_NODE"},
		"--node=n1 --data-dir=d":                          {"name of the site", "--site"},
		"--node=n1 --site=home":                           {"data directory is missing", "--data-dir"},
		"--node=a:b --site=home --data-dir=d":             {`"a:b" is not a valid name`},
		"--node=n1 --site=east --role=voter --data-dir=d": {"voter outside the home site", "--role learner"},
		base + "--role=boss":                              {`--role "boss"`, "voter, spare, learner or edge"},
		"--node=n1 --site=east --role=spare --data-dir=d": {"spare outside the home site", "--role learner"},
		base + "--role=spare --bootstrap-expect=3":        {"spare", "--bootstrap-expect"},
		base + "--role=learner --bootstrap-expect=3":      {"learner", "--bootstrap-expect"},
		base + "--bootstrap-expect=3":                     {"2 voters", "--join"},
		base + "--bootstrap-expect=9":                     {"--bootstrap-expect 9"},
		base + "--http=8500":                              {`--http "8500"`, "host:port"},
		base + "--raft=127.0.0.1:0":                       {"--raft", "1 to 65535"},
		base + "--raft=127.0.0.1:8500":                    {"--http and --raft are both"},
		base + "--raft=:8300":                             {"--raft :8300", "--advertise-raft"},
		base + "--advertise-http=0.0.0.0:8500":            {"--advertise-http", "does not name a specific host"},
		base + "--join=n2":                                {`--join "n2"`, "host:port"},
		base + "--log-store=rocks":                        {"--log-store", "wal or boltdb"},
		base + "--log-level=loud":                         {"--log-level", "trace, debug"},
		base + "--log-format=xml":                         {"--log-format", "text or json"},
		base + "--raft-multiplier=0":                      {"--raft-multiplier 0", "1 to 10"},
		base + "--leader-priority=101":                    {"--leader-priority 101", "0 to 100"},
		base + "--leader-hold-off=10ms":                   {"--leader-hold-off 10ms", "1s or more"},
		base + "--max-value=12":                           {"--max-value 12", "1KiB to 32MiB"},
		base + "--max-value=big":                          {`--max-value="big"`, "512KiB"},
		base + "--max-data-size=99999999999GiB":           {"--max-data-size", "512KiB"},
		base + "--history-bytes=1000":                     {"--history-bytes 1000", "1MiB"},
		base + "--history-age=-1h":                        {"--history-age -1h"},
		base + "--default-read=fast":                      {`--default-read "fast"`, "stale or leader"},
		base + "--session-ttl-min=0":                      {"--session-ttl-min 0s", "1s to 24h0m0s"},
		base + "--idempotency-retention=1ms":              {"--idempotency-retention 1ms", "1s to 168h0m0s"},
		base + "--idempotency-bytes=1KiB":                 {"--idempotency-bytes 1KiB", "1MiB to 4GiB"},
		base + "--log-retention-outage=1s":                {"--log-retention-outage 1s", "1m0s or more"},
		base + "--wan-rate=fast":                          {"--wan-rate", "512KiB"},
		base + "--scrub-period=1s":                        {"--scrub-period 1s", "1m or more"},
		base + "--disk-stall-limit=1ms":                   {"--disk-stall-limit 1ms", "100ms"},
		base + "--slow-disk-limit=0":                      {"--slow-disk-limit 0s", "1ms"},
		base + "--disk-reserve=1MiB":                      {"--disk-reserve 1MiB", "8MiB to 1024GiB"},
		base + "--timer-slack=1s":                         {"--timer-slack 1s", "0 to 10ms"},
		base + "--standby-after=10ms":                     {"--standby-after 10ms", "1.5s"},
		base + "--join=n2:8300 --standby-data-dir=d":      {"--standby-data-dir and --data-dir are both", "another disk"},
		base + "--standby-data-dir=e":                     {"needs --join to rejoin the cluster", "--join"},
		base + "--tls=on":                                 {`--tls "on"`, "auto, files or off"},
		base + "--tls-cert=a":                             {"TLS is off", "--tls files"},
		base + "--https=127.0.0.1:8501":                   {"--https needs a certificate", "--tls auto"},
		base + "--tls=auto --tls-cert=a":                  {"does not use certificate files"},
		base + "--tls=files --tls-cert=a":                 {"--tls-cert, --tls-key and --tls-ca"},
		base + "--tls=files --join-token=a":               {"does not use a cluster secret or a join token"},
		base + "--tls=auto --bootstrap-expect=1":          {"need the cluster secret", "operator tls-secret"},
		base + "--client-ca=a":                            {"HTTPS port, which is not set", "--https"},
		base + "--http=":                                  {"--http and --https are both empty"},
		base + "--allow-clients=10.0.0.0/40":              {`--allow-clients "10.0.0.0/40"`, "10.0.0.0/8"},
		base + "--allow-nodes=east":                       {`--allow-nodes "east"`},
		base + "--max-connections=-1":                     {"negative"},
		base + "--config=/nowhere/x.yaml":                 {"/nowhere/x.yaml", "no such file"},
	} {
		t.Run(args, func(t *testing.T) {
			_, r := clitest.ParseAgent(t, strings.Fields(args)...)
			r.WantError(t, parts...)
		})
	}
}

func TestAgent_EdgeNeedsJoinAndRejectsTheFlagsOfMembers(t *testing.T) {
	base := []string{"--node=till", "--site=shop", "--role=edge", "--data-dir=d"}
	_, r := clitest.ParseAgent(t, base...)
	r.WantError(t, "no node to follow", "--join")
	base = append(base, "--join=n1:8300")
	for _, flag := range []string{"--home=true", "--bootstrap-expect=1", "--history-age=2m", "--log-store=boltdb", "--wan-rate=1MiB", "--standby-data-dir=e"} {
		name, _, _ := strings.Cut(flag, "=")
		_, r := clitest.ParseAgent(t, append(base, flag)...)
		r.WantError(t, name, "edge")
	}
	if cfg, _ := clitest.ParseAgent(t, base...); cfg.Role != command.RoleEdge || cfg.ScrubPeriod != time.Hour {
		t.Errorf("an edge has the role %q, and verifies its data every %v", cfg.Role, cfg.ScrubPeriod)
	}
}

func TestSettings_PreferFlagsThenEnvironmentThenFile(t *testing.T) {
	for name, content := range map[string]string{
		"c.yaml": "node: file\nsite: file\nhome: true\ndata-dir: d\nbootstrap-expect: 3\njoin: [n2:8300, n3:8300]\nlog-level: warn\n",
		"c.toml": "node = 'file'\nsite = 'file'\nhome = true\ndata-dir = 'd'\nbootstrap-expect = 3\njoin = ['n2:8300', 'n3:8300']\nlog-level = 'warn'\n",
		"c.json": `{"node":"file","site":"file","home":true,"data-dir":"d","bootstrap-expect":3,"join":"n2:8300, n3:8300","log-level":"warn"}`,
	} {
		t.Run(name, func(t *testing.T) {
			path := filepath.Join(t.TempDir(), name)
			if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
				t.Fatal(err)
			}
			t.Setenv("HOLDFAST_CONFIG", path)
			t.Setenv("HOLDFAST_SITE", "env")
			t.Setenv("HOLDFAST_NODE", "env")
			got, r := clitest.ParseAgent(t, "--node", "flag")
			if r.Status != 0 {
				t.Fatal(r.Err)
			}
			if got.Node != "flag" || got.Site != "env" || !got.Home || got.BootstrapExpect != 3 || got.LogLevel != hclog.Warn ||
				strings.Join(got.Join, " ") != "n2:8300 n3:8300" {
				t.Errorf("%+v", got)
			}
		})
	}
}

func TestSettings_ErrorsNameTheirSource(t *testing.T) {
	for name, c := range map[string]struct {
		file, content string
		env           map[string]string
		parts         []string
	}{
		"unknown key":         {file: "c.yaml", content: "nodee: x\n", parts: []string{"c.yaml", `unknown key "nodee"`, "did you mean node?"}},
		"underscore":          {file: "c.yaml", content: "data_dir: x\n", parts: []string{`"data_dir"`, "did you mean data-dir?"}},
		"nested key":          {file: "c.json", content: `{"raft":{"address":"x"}}`, parts: []string{`"raft.address"`}},
		"config in the file":  {file: "c.json", content: `{"config":"x"}`, parts: []string{`unknown key "config"`}},
		"no number":           {file: "c.toml", content: "bootstrap-expect = 'many'\n", parts: []string{"bootstrap-expect in", "whole number"}},
		"list for one":        {file: "c.json", content: `{"node":["a","b"]}`, parts: []string{"node in", "more than one value"}},
		"damaged file":        {file: "c.json", content: `{"node":`, parts: []string{"cannot parse configuration file", "c.json: "}},
		"unknown format":      {file: "c.ini", content: "node=x", parts: []string{"c.ini", ".yaml"}},
		"variable, no number": {env: map[string]string{"HOLDFAST_BOOTSTRAP_EXPECT": "many"}, parts: []string{`HOLDFAST_BOOTSTRAP_EXPECT="many"`}},
		"variable, no bool":   {env: map[string]string{"HOLDFAST_HOME": "berlin"}, parts: []string{`HOLDFAST_HOME="berlin"`, "true or false"}},
	} {
		t.Run(name, func(t *testing.T) {
			for k, v := range c.env {
				t.Setenv(k, v)
			}
			var args []string
			if c.file != "" {
				path := filepath.Join(t.TempDir(), c.file)
				if err := os.WriteFile(path, []byte(c.content), 0o600); err != nil {
					t.Fatal(err)
				}
				args = []string{"--config", path}
			}
			_, r := clitest.ParseAgent(t, args...)
			r.WantError(t, c.parts...)
		})
	}
}

func TestAgent_PrintsFatalErrorOnOneLine(t *testing.T) {
	r := clitest.RunWith(t, func(context.Context, agentcmd.Config) error {
		return command.ErrWrongCluster.With("n9 belongs to\nanother one")
	}, "", "agent", "--node=n1", "--site=s", "--data-dir=d")
	r.WantError(t, "node belongs to another cluster: n9 belongs to another one", "--data-dir")
}

func TestAgent_StopsWhenParentExits(t *testing.T) {
	var cause error
	r := clitest.RunWith(t, func(ctx context.Context, _ agentcmd.Config) error {
		<-ctx.Done()
		cause = context.Cause(ctx)
		return nil
	}, "the parent says something and ends", "agent", "--node=n1", "--site=s", "--data-dir=d", "--with-parent")
	if r.Status != 0 || !errors.Is(cause, agentcmd.ErrParentExited) {
		t.Errorf("%+v, cause %v", r, cause)
	}
}
