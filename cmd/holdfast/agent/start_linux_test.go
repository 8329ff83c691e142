package agent

import (
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	nethttp "net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/faultfs"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
	"github.com/holdfast-db/holdfast/store/disk"
	"github.com/holdfast-db/holdfast/store/raftlog"
)

// freeAddress returns an unused loopback address.
func freeAddress(t *testing.T) string {
	t.Helper()
	// Until the node listens, a connection of another test could take the same port on 127.0.0.1.
	l, err := net.Listen("tcp", fmt.Sprintf("127.%d.%d.1:0", 1+rand.IntN(254), rand.IntN(256)))
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	return l.Addr().String()
}

// logBuffer collects log output for a test to search.
type logBuffer struct {
	mu   sync.Mutex
	text strings.Builder
}

func (l *logBuffer) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(p)
}

func (l *logBuffer) has(text string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return strings.Contains(l.text.String(), text)
}

// startSingleNode runs a one-node cluster on the given file system, and returns a function that
// sends requests to it.
func startSingleNode(t *testing.T, on *faultfs.FS, log io.Writer) (ask func(method, path string) (status int, answer string)) {
	cfg := Config{
		Node: "a", Site: "home", Home: true, Role: command.RoleVoter, DataDir: on.Path() + "/data", HTTP: freeAddress(t), Raft: freeAddress(t), BootstrapExpect: 1,
		Datacenter: "dc1", LogStore: raftlog.WAL, RaftMultiplier: 1, MaxValue: 1 << 20, LogRetention: 64 << 20,
		Disk: disk.Limits{Stall: 100 * time.Millisecond, Slow: time.Second, Reserve: 16 << 20}, Version: "test",
	}
	cfg.AdvertiseHTTP, cfg.AdvertiseRaft = cfg.HTTP, cfg.Raft
	ctx, stop := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- Run(ctx, cfg, Host{Log: log}) }()
	t.Cleanup(func() {
		on.Heal()
		stop()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	})
	client := &nethttp.Client{Timeout: time.Minute, Transport: &nethttp.Transport{DisableKeepAlives: true}}
	return func(method, path string) (int, string) {
		req, err := nethttp.NewRequestWithContext(t.Context(), method, "http://"+cfg.HTTP+path, strings.NewReader("v"))
		if err != nil {
			t.Fatal(err)
		}
		r, err := client.Do(req)
		if err != nil {
			return 0, err.Error()
		}
		defer r.Body.Close()
		b, _ := io.ReadAll(r.Body)
		return r.StatusCode, string(b)
	}
}

func within(t *testing.T, limit time.Duration, what string, cond func() bool) {
	t.Helper()
	for began := time.Now(); !cond(); time.Sleep(5 * time.Millisecond) {
		if time.Since(began) > limit {
			t.Fatalf("%s: not within %v", what, limit)
		}
	}
}

// If the disk hangs before the data directory is open, the node says so in the log and to clients.
// It starts when the disk responds.
func TestRun_ReportsStalledDiskAtStartup(t *testing.T) {
	long.Skip(t)
	long.LeaveToSoak(t)
	disk := faultfs.Mount(t)
	disk.Fail(faultfs.Fault{At: 1, Forever: true, Hang: true})
	log := &logBuffer{}
	ask := startSingleNode(t, disk, log)
	within(t, time.Minute, "clients are told", func() bool {
		status, why := ask("GET", "/readyz")
		return status == nethttp.StatusServiceUnavailable && strings.Contains(why, "the disk is stalled: an attempt to open the data directory has been running for")
	})
	if _, s := ask("GET", "/v1/replica/status"); !strings.Contains(s, `"Status":"stalled"`) {
		t.Errorf("replica/status: %s", s)
	}
	if !log.has("the disk is stalled") {
		t.Error("the log does not say it")
	}
	disk.Heal()
	within(t, time.Minute, "it is ready", func() bool { status, _ := ask("GET", "/readyz"); return status == nethttp.StatusOK })
}

// A brief disk failure causes only a brief outage.
func TestRun_RestartsAfterDiskFailure(t *testing.T) {
	long.Skip(t)
	long.LeaveToSoak(t)
	disk := faultfs.Mount(t)
	ask := startSingleNode(t, disk, io.Discard)
	write := func() bool { status, _ := ask("PUT", "/v1/kv/k"); return status == nethttp.StatusOK }
	within(t, time.Minute, "a first write", write)
	disk.Fail(faultfs.Fault{At: disk.Ops() + 1, Only: faultfs.Fsync})
	go write()
	within(t, time.Minute, "it says what it does", func() bool {
		_, why := ask("GET", "/readyz")
		return strings.Contains(why, "input/output error") && strings.Contains(why, "restarts automatically")
	})
	within(t, time.Minute, "a write after the failure", write)
	if _, m := ask("GET", "/metrics"); !strings.Contains(m, "\nholdfast_disk_recoveries_total 1\n") {
		t.Error("the metrics do not count it")
	}
}
