package deploy

import (
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/cluster-tests/harness"
)

// The test acts as systemd for the first of three voters, which cannot form a cluster alone.
func TestAgent_NotifiesSystemdAndReloadsConfig(t *testing.T) {
	t.Parallel()
	c := harness.NewCluster(t, harness.Voters)
	socket, config := filepath.Join(c.Dir, "notify"), filepath.Join(c.Dir, "holdfast.yaml")
	systemd, err := net.ListenPacket("unixgram", socket)
	c.Must(err)
	defer systemd.Close()
	var heard sync.Map
	go func() {
		for b := make([]byte, 4096); ; {
			n, _, err := systemd.ReadFrom(b)
			if err != nil {
				return
			}
			first, _, _ := strings.Cut(string(b[:n]), ":")
			heard.Store(first, true)
		}
	}()
	hears := func(message string) {
		c.Wait(time.Minute, "systemd hears "+message, func() bool { _, ok := heard.Load(message); return ok })
	}
	c.Must(os.WriteFile(config, []byte("log-level: info"), 0o600))
	c.Env = []string{"NOTIFY_SOCKET=" + socket, "WATCHDOG_USEC=300000", "HOLDFAST_CONFIG=" + config}
	n := c.Node("n1")
	c.Start(n)
	hears("READY=1\nSTATUS=not ready")
	hears("WATCHDOG=1\nSTATUS=not ready")

	c.Must(os.WriteFile(config, []byte("log-level: trace"), 0o600))
	c.AwaitLog(n, "changed the log level")
	c.Wait(time.Minute, "it answers", func() bool { _, ok := n.Status(); return ok })
	c.AwaitLog(n, "request completed")
	c.Must(n.Signal(syscall.SIGUSR1, func() {}))
	c.AwaitLog(n, "reloading the configuration")
	c.Must(n.Signal(syscall.SIGHUP, func() {}))
	c.AwaitLog(n, "signal=hangup")
	c.Must(os.WriteFile(config, []byte("log-level: loud"), 0o600))
	c.AwaitLog(n, "the new configuration is invalid") // so the node is still running

	c.Stop(n)
	hears("STOPPING=1")
}
