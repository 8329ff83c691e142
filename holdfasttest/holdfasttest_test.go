package holdfasttest_test

import (
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"os"
	"os/exec"
	"runtime"
	"runtime/debug"
	"strings"
	"syscall"
	"testing"

	"github.com/gin-gonic/gin"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/holdfasttest"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

func put(t *testing.T, c *client.Client, key, value string) {
	t.Helper()
	if _, _, err := c.Put(t.Context(), key, []byte(value)); err != nil {
		t.Fatal(err)
	}
}

func wantLocal(t *testing.T, c *client.Client, key, want string) {
	t.Helper()
	if r, _, err := c.Get(t.Context(), key, client.Stale()); err != nil || string(r.Value) != want {
		t.Fatalf("%s is %q, %v; want %q", key, r.Value, err, want)
	}
}

func TestStart_GivesEachTestItsOwnCluster(t *testing.T) {
	for i := range 3 {
		t.Run(fmt.Sprint(i), func(t *testing.T) {
			t.Parallel()
			home := holdfasttest.Start(t).Client(holdfasttest.Home)
			if created, _, err := home.Put(t.Context(), "k", nil, client.CAS(0)); err != nil || !created {
				t.Errorf("created %t, %v", created, err)
			}
		})
	}
}

func TestCut_LeavesASiteWithItsOldDataUntilHeal(t *testing.T) {
	long.Skip(t)
	for name, option := range map[string]holdfasttest.Option{"learner": holdfasttest.Learner("far"), "edge": holdfasttest.Edge("far")} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			cluster := holdfasttest.Start(t, option, holdfasttest.ACLs())
			home, far := cluster.Client(holdfasttest.Home), cluster.Client("far")
			put(t, home, "app/k", "old")
			cluster.Cut("far")
			put(t, home, "app/k", "new")
			wantLocal(t, far, "app/k", "old")
			if _, _, err := far.Put(t.Context(), "app/other", nil); !errors.Is(err, client.ErrNoLeader) {
				t.Errorf("a write during the cut: %v", err)
			}

			cluster.StopNode("far-1")
			cluster.StartNode("far-1")
			wantLocal(t, far, "app/k", "old")
			cluster.Heal("far")
			wantLocal(t, far, "app/k", "new")
			if status, _, err := far.ReplicaStatus(t.Context()); err != nil || status.Status != "level" { // or the next Cut would return too soon
				t.Errorf("after Heal, the status is %q, %v", status.Status, err)
			}
		})
	}
}

func TestStopNode_MovesTheLeaderUntilTheQuorumIsLost(t *testing.T) {
	long.Skip(t)
	t.Parallel()
	cluster := holdfasttest.Start(t, holdfasttest.Voters(3), holdfasttest.Learner("east"), holdfasttest.Edge("shop"))
	home, first := cluster.Client(holdfasttest.Home), cluster.Leader()
	cluster.StopNode(first)
	put(t, home, "k", "1")
	put(t, cluster.Client("shop"), "k", "2")
	second := cluster.Leader()
	if second == first {
		t.Fatalf("%s still leads", first)
	}

	cluster.StopNode(second)
	if _, _, err := home.Put(t.Context(), "k", nil); err == nil || cluster.Leader() != "" {
		t.Errorf("without a quorum: %v, and the leader is %q", err, cluster.Leader())
	}
	cluster.StartNode(first)
	wantLocal(t, cluster.Client("east"), "k", "2")
	put(t, cluster.Client("east"), "k", "3")
}

func TestStopNode_RefusesConnectionsAndKeepsTheData(t *testing.T) {
	t.Parallel()
	cluster := holdfasttest.Start(t)
	home := cluster.Client(holdfasttest.Home)
	put(t, home, "k", "v")
	cluster.StopNode("home-1")
	if conn, err := net.Dial("tcp", cluster.Addresses(holdfasttest.Home)[0]); !errors.Is(err, syscall.ECONNREFUSED) {
		t.Errorf("a connection to a stopped node: %v, %v", conn, err)
	}
	cluster.StartNode("home-1")
	wantLocal(t, home, "k", "v")
}

func TestOptions_LimitTokensAndKeys(t *testing.T) {
	t.Parallel()
	cluster := holdfasttest.Start(t, holdfasttest.ACLs(), holdfasttest.Edge("shop", "app/"))
	anonymous, err := client.New(client.Config{Addresses: cluster.Addresses("shop")})
	if err != nil {
		t.Fatal(err)
	}
	defer anonymous.Close()
	if _, _, err := anonymous.Get(t.Context(), "app/k"); !errors.Is(err, client.ErrForbidden) {
		t.Errorf("without a token: %v", err)
	}
	if _, _, err := cluster.Client("shop").Get(t.Context(), "other/k"); !errors.Is(err, client.ErrOutsideSubset) {
		t.Errorf("outside the prefixes: %v", err)
	}
}

func TestEdge_WritesOnlyWhereAPolicyAllowsIt(t *testing.T) {
	t.Parallel()
	cluster := holdfasttest.Start(t, holdfasttest.Edge("shop", "config/", "shops/{site}/"))
	home, shop := cluster.Client(holdfasttest.Home), cluster.Client("shop")
	if _, _, err := shop.Put(t.Context(), "shops/shop/k", nil); !errors.Is(err, client.ErrForbidden) {
		t.Errorf("a write under a prefix: %v", err)
	}

	put(t, home, "more/k", "v")
	policy := command.SitePolicy{Site: "shop", Prefixes: []string{"config/", "more/", "shops/{site}/"}, WritePrefixes: []string{"shops/{site}/"}}
	if _, err := home.SetSitePolicy(t.Context(), policy); err != nil {
		t.Fatal(err)
	}
	cluster.WaitCaughtUp()
	wantLocal(t, shop, "more/k", "v")
	put(t, shop, "shops/shop/k", "v")
	if _, _, err := shop.Put(t.Context(), "config/k", nil); !errors.Is(err, client.ErrForbidden) {
		t.Errorf("a write outside the write prefixes: %v", err)
	}
}

func TestStart_RefusesWhatInitRefuses(t *testing.T) {
	for want, option := range map[string]holdfasttest.Option{
		"1, 3 or 5 voters":    holdfasttest.Voters(2),
		"ends with a slash":   holdfasttest.Edge("shop", "config"),
		"has an empty part":   holdfasttest.Edge("shop", "shops//"),
		"cannot have an edge": holdfasttest.Edge(holdfasttest.Home),
	} {
		func() {
			defer func() {
				if got := fmt.Sprint(recover()); !strings.Contains(got, want) {
					t.Errorf("got %q, want %q", got, want)
				}
			}()
			holdfasttest.Start(panicsOnFatal{t}, option)
		}()
	}
}

type panicsOnFatal struct{ testing.TB }

func (panicsOnFatal) Fatalf(format string, args ...any) { panic(fmt.Sprintf(format, args...)) }

func TestKillNode_GivesNoResponseAndNoHandover(t *testing.T) {
	long.Skip(t)
	t.Parallel()
	cluster := holdfasttest.Start(t, holdfasttest.Voters(3))
	home, first := cluster.Client(holdfasttest.Home), cluster.Leader()
	put(t, home, "k", "1")
	address := cluster.Addresses(holdfasttest.Home)[first[len(first)-1]-'1']
	stream, err := http.Get("http://" + address + "/v1/changes/k?stream&init")
	if err != nil || stream.StatusCode != http.StatusOK {
		t.Fatal(stream, err)
	}
	defer stream.Body.Close()

	cluster.KillNode(first)
	if _, err := io.ReadAll(stream.Body); err == nil {
		t.Error("the node has ended its stream properly")
	}
	if second := cluster.Leader(); second == first {
		t.Fatalf("%s still leads", first)
	}
	put(t, home, "k", "2")
	cluster.StartNode(first)
	restarted, err := client.New(client.Config{Addresses: []string{address}})
	if err != nil {
		t.Fatal(err)
	}
	defer restarted.Close()
	wantLocal(t, restarted, "k", "2")
}

func FuzzCluster_WorksInTheTarget(f *testing.F) {
	cluster := holdfasttest.Start(f, holdfasttest.Edge("shop", "app/"))
	f.Add("green")
	f.Add("blue")
	f.Fuzz(func(t *testing.T, value string) {
		put(t, cluster.Client(holdfasttest.Home), "app/k", value)
		cluster.WaitCaughtUp()
		wantLocal(t, cluster.Client("shop"), "app/k", value)
		defer func() {
			if got := fmt.Sprint(recover()); !strings.Contains(got, `there is no site "shpo"`) {
				t.Errorf("a mistake is reported as %q", got)
			}
		}()
		cluster.Client("shpo")
	})
}

// This test is not parallel, because it looks at the whole process.
func TestStart_LeavesTheSettingsOfTheProcessAlone(t *testing.T) {
	var printed strings.Builder
	defer func(mode string, w io.Writer) { gin.SetMode(mode); gin.DefaultWriter = w }(gin.Mode(), gin.DefaultWriter)
	gin.DefaultWriter = &printed
	settings := func() string {
		dir, _ := os.Getwd()
		return fmt.Sprintln(gin.Mode(), runtime.GOMAXPROCS(0), debug.SetMemoryLimit(-1), log.Flags(), log.Prefix(), dir, os.Environ())
	}
	for _, mode := range []string{gin.DebugMode, gin.TestMode} {
		gin.SetMode(mode)
		before := settings()
		holdfasttest.Start(t, holdfasttest.Edge("shop"))
		if after := settings(); after != before || printed.Len() > 0 {
			t.Errorf("the settings were %.60q and are %.60q, and gin has printed %.100q", before, after, &printed)
		}
	}
}

func TestImport_LeavesTheStandardLoggerAlone(t *testing.T) {
	if _, isFile := log.Writer().(*os.File); !isFile || log.Flags() != log.LstdFlags {
		t.Errorf("the standard logger writes to a %T, with the flags %d", log.Writer(), log.Flags())
	}
}

// recorder is a test that fails without failing the real one.
type recorder struct {
	testing.TB
	output   strings.Builder
	cleanups []func()
}

func (r *recorder) Failed() bool                    { return true }
func (r *recorder) Cleanup(f func())                { r.cleanups = append(r.cleanups, f) }
func (r *recorder) Logf(format string, args ...any) { fmt.Fprintf(&r.output, format, args...) }

// This test is not parallel, because it looks at all goroutines.
func TestStart_EndsItsNodesAndPrintsTheirLogsAfterAFailure(t *testing.T) {
	failed := &recorder{TB: t}
	holdfasttest.Start(failed, holdfasttest.Learner("east"))
	for _, cleanup := range failed.cleanups {
		cleanup()
	}
	if got := failed.output.String(); !strings.Contains(got, "home-1: ") || !strings.Contains(got, "east-1: ") {
		t.Errorf("the test has printed %q", got)
	}
	stacks := make([]byte, 1<<20)
	stacks = stacks[:runtime.Stack(stacks, true)]
	if strings.Contains(string(stacks), "agent.Run") {
		t.Errorf("a node still runs:\n%s", stacks)
	}
}

func TestClient_DoesNotDependOnTheServer(t *testing.T) {
	out, err := exec.Command("go", "list", "-deps", "../client").Output()
	if err != nil || strings.Contains(string(out), "hashicorp/raft") || strings.Contains(string(out), "holdfasttest") {
		t.Errorf("%v: %s", err, out)
	}
}
