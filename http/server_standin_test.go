package http

import (
	"encoding/json"
	"io"
	"net"
	nethttp "net/http"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/nodestatus"
)

// A node whose disk stalls during startup reports this in its responses, status and metrics. Once
// started, it serves on the same port.
func TestStandIn_ReportsWhyNodeCannotStart(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	in := NewStandIn(l)
	defer in.Close()
	client := &nethttp.Client{Timeout: time.Minute}
	defer client.CloseIdleConnections()
	ask := func(path string) (int, string) {
		t.Helper()
		r, err := client.Get("http://" + l.Addr().String() + path)
		if err != nil {
			t.Fatal(err)
		}
		defer r.Body.Close()
		b, _ := io.ReadAll(r.Body)
		if code := r.Header.Get(headerError); r.StatusCode != nethttp.StatusOK && code != command.ErrNotReady.Code {
			t.Errorf("%s: error code %q", path, code)
		}
		return r.StatusCode, string(b)
	}
	for range 2 {
		in.SetStatus(nodestatus.Disk{State: command.DiskStalled, Stalled: 3 * time.Second}, "the disk hangs")
	}
	if status, why := ask("/readyz"); status != nethttp.StatusServiceUnavailable || strings.TrimSpace(why) != "the disk hangs" {
		t.Errorf("readyz: %d %q", status, why)
	}
	var s command.ReplicaStatus
	if _, text := ask("/v1/replica/status"); json.Unmarshal([]byte(text), &s) != nil || s.Status != "stalled" || s.Disk != command.DiskStalled || s.Running {
		t.Errorf("replica/status: %s", text)
	}
	if _, text := ask("/metrics"); !strings.Contains(text, "\nholdfast_disk_stalled 1\n") || !strings.Contains(text, "\nholdfast_disk_stalled_seconds 3\n") {
		t.Errorf("metrics: %s", text)
	}
	server := New(Config{}, newFakeNode())
	served := make(chan error, 1)
	left := in.Release()
	go func() { served <- server.Serve(left) }()
	if status, _ := ask("/healthz"); status != nethttp.StatusOK {
		t.Errorf("afterwards: %d", status)
	}
	client.CloseIdleConnections()
	if err := server.Shutdown(t.Context()); err != nil {
		t.Error(err)
	}
	if err := <-served; err != nil {
		t.Error(err)
	}
}
