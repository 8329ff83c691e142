package agentcmd_test

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/holdfast-db/holdfast/cmd/holdfast/agent"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/agentcmd"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

// Address ranges in the configuration file take effect without a restart. An invalid file changes
// nothing.
func TestAgent_ReloadsAccessRulesFromConfigFile(t *testing.T) {
	long.Skip(t)
	file := filepath.Join(t.TempDir(), "c.yaml")
	write := func(text string) {
		t.Helper()
		if err := os.WriteFile(file, []byte("node: n1\nsite: home\ndata-dir: d\njoin: [n2:8300]\n"+text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write("allow-clients: 10.0.0.0/8\n")
	var log strings.Builder
	var said atomic.Pointer[string]
	logger := hclog.New(&hclog.LoggerOptions{Output: writerFunc(func(b []byte) (int, error) {
		log.Write(b)
		text := log.String()
		said.Store(&text)
		return len(b), nil
	})})
	r := clitest.RunWith(t, func(ctx context.Context, cfg agentcmd.Config) error {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		var live atomic.Pointer[agent.Config]
		live.Store(&cfg.Config)
		go agentcmd.WatchConfig(ctx, cfg, &live, &agent.Loggers{Node: logger, Raft: logger})
		allowed := func() string {
			var list []string
			for _, p := range live.Load().Access.Clients.Allow {
				list = append(list, p.String())
			}
			return strings.Join(list, " ")
		}
		if got := allowed(); got != "10.0.0.0/8" {
			t.Errorf("at first %s", got)
		}
		write("allow-clients: [10.0.0.0/8, 192.0.2.0/24]\n")
		clitest.Eventually(t, "both ranges count", func() bool { return allowed() == "10.0.0.0/8 192.0.2.0/24" })
		write("allow-clients: everybody and his dog\n")
		clitest.Eventually(t, "it says that the file is wrong", func() bool { s := said.Load(); return s != nil && strings.Contains(*s, "everybody and his dog") })
		if got := allowed(); got != "10.0.0.0/8 192.0.2.0/24" {
			t.Errorf("with a wrong file %s", got)
		}
		write("log-format: json\n")
		clitest.Eventually(t, "all may", func() bool { return allowed() == "" })
		clitest.Eventually(t, "it says what waits for a start", func() bool { return strings.Contains(*said.Load(), "take effect only after a restart") })
		return nil
	}, "", "agent", "--config", file)
	if r.Status != 0 {
		t.Error(r.Err)
	}
}

type writerFunc func(b []byte) (int, error)

func (f writerFunc) Write(b []byte) (int, error) { return f(b) }
