package agentcmd

import (
	"net"
	"path/filepath"
	"testing"
	"time"
)

func TestNotifier_ReportsDelayedStartAsStarted(t *testing.T) {
	socket := filepath.Join(t.TempDir(), "s")
	systemd, err := net.ListenPacket("unixgram", socket)
	if err != nil {
		t.Fatal(err)
	}
	defer systemd.Close()
	t.Setenv("NOTIFY_SOCKET", socket)

	(&notifier{ctx: t.Context()}).waiting("no certificate yet")

	message := make([]byte, 256)
	_ = systemd.SetReadDeadline(time.Now().Add(10 * time.Second))
	n, _, err := systemd.ReadFrom(message)
	if got, want := string(message[:n]), "READY=1\nSTATUS=not ready: no certificate yet"; got != want {
		t.Errorf("systemd received %q (%v), want %q", got, err, want)
	}
}
