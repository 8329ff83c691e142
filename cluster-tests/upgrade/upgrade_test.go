package upgrade

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/cluster-tests/harness"
	"github.com/holdfast-db/holdfast/internal/testutil/releases"
)

// upgrade restarts a node with the given binary, which may be newer or older, and waits until the
// cluster is healthy.
func upgrade(c *harness.Cluster, n *harness.Node, program string) {
	c.T.Helper()
	c.Stop(n)
	n.Bin = program
	c.Start(n)
	c.WaitReady(n)
	c.WaitHealthy(n)
}

// A running cluster of the last release is upgraded node by node, with the leader last,
// and single nodes are downgraded along the way. Clients of the other nodes notice nothing, and no
// data is lost.
func TestUpgrade_RollingUpgradeFailsNoRequest(t *testing.T) {
	t.Parallel()
	old := harness.Release(t, releases.Last().Commit)
	now, err := harness.Binary()
	if err != nil {
		t.Fatal(err)
	}
	c := harness.StartCluster(t, append(slices.Clone(harness.Voters), harness.ThreeSites[3]), harness.WithBinary(old))
	c.Bin = now // for the CLI; each restart names the node's binary
	for i := range 200 {
		if w := harness.Put(c.Nodes[i%4], fmt.Sprintf("before/%d", i), strings.Repeat(fmt.Sprint(i), 50), ""); !w.OK {
			t.Fatalf("%+v", w)
		}
	}
	p := c.StartProbes(c.Nodes...)
	restart := func(n *harness.Node, program string) {
		p.AwaitResponses(c, 20)
		p.Leave(n)
		upgrade(c, n, program)
		p.ComeBack(n)
	}
	leader := c.WaitLeader()
	for i, n := range append(c.Others(leader), leader) {
		if n == leader { // the last old node can still restart with the old release
			restart(n, old)
		}
		restart(n, now)
		if i == 1 || n == leader { // a downgrade works, even after all nodes are upgraded
			restart(n, old)
			restart(n, now)
		}
	}
	p.AwaitResponses(c, 20)
	p.Stop()
	c.WaitInSync(30 * time.Second)
	for _, n := range c.Nodes {
		for i := range 200 {
			want := strings.Repeat(fmt.Sprint(i), 50)
			if a, err := harness.Read(n, fmt.Sprintf("before/%d", i), "stale"); err != nil || len(a.Entries) != 1 || string(a.Entries[0].Value) != want {
				t.Fatalf("before/%d at %s: %+v, %v", i, n, a, err)
			}
		}
	}
}

// Each sample holds a data directory written by a voter of the release with that state format. It
// also holds answers.json, with the bodies and indexes that the voter returned for some requests.
func TestUpgrade_OpensTheDataOfEachRelease(t *testing.T) {
	t.Parallel()
	for _, format := range []string{"format-3", "format-4", "format-5", "format-6", "format-7"} {
		t.Run(format, func(t *testing.T) { checkStoredData(t, "../testdata/"+format+".tar.gz") })
	}
}

// The samples were written by the release that introduced site labels. The snapshot file has format 3,
// and the journal has segments of formats 1 and 2.
func TestUpgrade_RestoredSamplesKeepTheirSiteLabels(t *testing.T) {
	t.Parallel()
	for _, sample := range []string{"format-3.snap", "journal-with-labels"} {
		t.Run(sample, func(t *testing.T) {
			c := harness.NewCluster(t, harness.Voters[:1])
			n := c.Nodes[0]
			c.Expect(n, true, "restored", "restore", "--from", "../testdata/"+sample, "--data-dir", n.Data, "--node", n.Name, "--site", n.Site,
				"--allow", "overwrite") // the source had a journal, which may have later writes
			c.Start(n)
			c.WaitReady(n)
			c.Expect(n, true, "blue", "kv", "get", "app/colour")
			for _, path := range []string{"/v1/site-labels", "/v1/site-policies"} {
				if _, body, _, err := harness.Call(t.Context(), n, http.MethodGet, path, nil); err != nil || !strings.Contains(string(body), "canary") {
					t.Errorf("%s: %s, %v", path, body, err)
				}
			}
		})
	}
}

func checkStoredData(t *testing.T, stored string) {
	c := harness.NewCluster(t, harness.Voters[:1])
	n := c.Nodes[0]
	if out, err := exec.Command("tar", "xzf", stored, "-C", c.Dir).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	if err := os.Rename(filepath.Join(c.Dir, "data"), n.Data); err != nil {
		t.Fatal(err)
	}
	if out, err := exec.Command(c.Bin, "check", n.Data).CombinedOutput(); err != nil {
		t.Errorf("holdfast check: %v\n%s", err, out)
	}
	var answers map[string]struct {
		Index string
		Body  any
	}
	b, err := os.ReadFile(filepath.Join(c.Dir, "answers.json"))
	if err == nil {
		err = json.Unmarshal(b, &answers)
	}
	if err != nil || len(answers) < 4 {
		t.Fatalf("%d answers, %v", len(answers), err)
	}
	c.Start(n)
	c.WaitReady(n)
	for path, was := range answers {
		status, body, header, err := harness.Call(t.Context(), n, http.MethodGet, path, nil)
		var now any
		if err == nil {
			err = json.Unmarshal(body, &now)
		}
		if err != nil || status != http.StatusOK {
			t.Errorf("%s: status %d, %v", path, status, err)
			continue
		}
		resetExpires(now, was.Body)
		if !reflect.DeepEqual(now, was.Body) || header.Get("X-Consul-Index") != was.Index {
			t.Errorf("%s: at index %s, want %s: %.2000s", path, header.Get("X-Consul-Index"), was.Index, body)
		}
	}
	if w := harness.Put(n, "after", "1", ""); !w.OK {
		t.Errorf("a write: %+v", w)
	}
}

// resetExpires gives each record in the list now the Expires of its counterpart in was, if its own is
// later. A TTL does not run while the cluster is stopped.
func resetExpires(now, was any) {
	current, _ := now.([]any)
	stored, _ := was.([]any)
	for i := range min(len(current), len(stored)) {
		a, _ := current[i].(map[string]any)
		b, _ := stored[i].(map[string]any)
		if later, ok := a["Expires"].(string); ok && later > fmt.Sprint(b["Expires"]) {
			a["Expires"] = b["Expires"]
		}
	}
}
