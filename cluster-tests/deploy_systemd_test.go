package clustertests

import (
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"
)

// The test acts as systemd for the first of three voters, which cannot form a cluster alone.
func TestAgent_NotifiesSystemdAndReloadsConfig(t *testing.T) {
	t.Parallel()
	c := newCluster(t, voters)
	socket, config := filepath.Join(c.dir, "notify"), filepath.Join(c.dir, "holdfast.yaml")
	systemd, err := net.ListenPacket("unixgram", socket)
	c.must(err)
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
		c.wait(time.Minute, "systemd hears "+message, func() bool { _, ok := heard.Load(message); return ok })
	}
	c.must(os.WriteFile(config, []byte("log-level: info"), 0o600))
	c.env = []string{"NOTIFY_SOCKET=" + socket, "WATCHDOG_USEC=300000", "HOLDFAST_CONFIG=" + config}
	n := c.node("n1")
	c.start(n)
	hears("READY=1\nSTATUS=not ready")
	hears("WATCHDOG=1\nSTATUS=not ready")

	c.must(os.WriteFile(config, []byte("log-level: trace"), 0o600))
	c.awaitLog(n, "changed the log level")
	c.wait(time.Minute, "it answers", func() bool { _, ok := n.status(); return ok })
	c.awaitLog(n, "request completed")
	c.must(n.signal(syscall.SIGUSR1, func() {}))
	c.awaitLog(n, "reloading the configuration")
	c.must(n.signal(syscall.SIGHUP, func() {}))
	c.awaitLog(n, "signal=hangup")
	c.must(os.WriteFile(config, []byte("log-level: loud"), 0o600))
	c.awaitLog(n, "the new configuration is invalid") // so the node is still running

	c.stop(n)
	hears("STOPPING=1")
}
