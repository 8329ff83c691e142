package clustertests

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
)

// firstRelease is the commit of the release at command level 2.
const firstRelease = "cfe687c"

// releaseBuilds holds a function for each commit, which builds that release only once.
var releaseBuilds sync.Map

// secondRelease is the commit of the release that introduced ACLs.
const secondRelease = "ca15011"

// releaseOrSkip returns the binary of a release, or skips the test if the checkout lacks its commit.
func releaseOrSkip(t *testing.T, commit string) string {
	t.Helper()
	if out, err := exec.Command("git", "cat-file", "-e", commit+"^{commit}").CombinedOutput(); err != nil {
		t.Skipf("this checkout has no history back to the release %s: %v %s", commit, err, out)
	}
	once, _ := releaseBuilds.LoadOrStore(commit, sync.OnceValues(func() (string, error) { return buildRelease(commit) }))
	program, err := once.(func() (string, error))()
	if err != nil {
		t.Fatal(err)
	}
	return program
}

// buildRelease builds the binary of an earlier commit, and returns its path.
func buildRelease(commit string) (string, error) {
	sources, program := filepath.Join(buildDir, commit), filepath.Join(buildDir, "holdfast-"+commit)
	for _, command := range []string{
		fmt.Sprintf("mkdir %[1]s && git archive --format tar %[2]s -- . ':!cluster-tests' | tar x -C %[1]s", sources, commit),
		fmt.Sprintf("cd %s && go build -ldflags=-w -o %s ./cmd/holdfast", sources, program),
	} {
		cmd := exec.Command("sh", "-c", command)
		cmd.Dir = ".."
		if out, err := cmd.CombinedOutput(); err != nil {
			return "", fmt.Errorf("%w: %s", err, strings.TrimSpace(string(out)))
		}
	}
	return program, nil
}

// upgrade restarts a node with the given binary, which may be newer or older, and waits until the
// cluster is healthy.
func (c *cluster) upgrade(n *node, program string) {
	c.t.Helper()
	c.stop(n)
	n.bin = program
	c.start(n)
	c.waitReady(n)
	c.waitHealthy(n)
}

// A running cluster of the release at command level 2 is upgraded node by node, with the leader last,
// and single nodes are downgraded along the way. Clients of the other nodes notice nothing, and no
// data is lost.
func TestUpgrade_RollingUpgradeFailsNoRequest(t *testing.T) {
	t.Parallel()
	old := releaseOrSkip(t, firstRelease)
	now, err := binary()
	if err != nil {
		t.Fatal(err)
	}
	c := startCluster(t, append(slices.Clone(voters), threeSites[3]), withBinary(old))
	c.bin = now // for the CLI; each restart names the node's binary
	for i := range 200 {
		if w := put(c.nodes[i%4], fmt.Sprintf("before/%d", i), strings.Repeat(fmt.Sprint(i), 50), ""); !w.ok {
			t.Fatalf("%+v", w)
		}
	}
	p := c.startProbes(c.nodes...)
	restart := func(n *node, program string) {
		p.awaitResponses(c, 20)
		p.leave(n)
		c.upgrade(n, program)
		p.comeBack(n)
	}
	from := time.Now()
	leader := c.waitLeader()
	for i, n := range append(c.others(leader), leader) {
		if n == leader { // the last old node can still restart with the old release
			restart(n, old)
		}
		restart(n, now)
		if n != leader {
			c.expect(n, false, "protocol version 7", "kv", "put", "--ttl", "1h", "expiring", "1")
			c.expect(n, false, "protocol version 7", "kv", "incr", "expiring")
			c.expect(leader, false, "does not support counters or TTLs", "kv", "incr", "expiring")
		}
		if i == 1 || n == leader { // a downgrade works, even after all nodes are upgraded
			restart(n, old)
			restart(n, now)
		}
	}
	p.awaitResponses(c, 20)
	p.checkLatency(from, time.Now())
	p.stop()
	c.waitInSync(30 * time.Second)
	for _, n := range c.nodes {
		for i := range 200 {
			want := strings.Repeat(fmt.Sprint(i), 50)
			if a, err := read(n, fmt.Sprintf("before/%d", i), "stale"); err != nil || len(a.entries) != 1 || string(a.entries[0].Value) != want {
				t.Fatalf("before/%d at %s: %+v, %v", i, n, a, err)
			}
		}
	}

	t.Log("after the first TTL, a downgrade is refused and does no harm")
	c.expect(leader, false, "", "kv", "get", "expiring")
	c.expectSoon(leader, true, "", "kv", "put", "--ttl", "1h", "expiring", "1")
	c.waitInSync(30 * time.Second)
	learner := c.nodes[3]
	c.stop(learner)
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	if out, err := exec.CommandContext(ctx, old, learner.args...).CombinedOutput(); err == nil || !strings.Contains(string(out), "requires version 8") {
		t.Errorf("the old release: %v\n%s", err, out)
	}
	c.start(learner)
	c.waitReady(learner)
}

// startReleaseWithACLs runs a binary as three voters and a learner with --acl, and returns the secret
// of the management token.
func startReleaseWithACLs(t *testing.T, program string) (c *cluster, secret string) {
	t.Helper()
	c = newCluster(t, append(slices.Clone(voters), threeSites[3]))
	c.skipFinalCheck = true // the final check has no token
	for _, n := range c.nodes {
		n.bin, n.args = program, append(n.args, "--acl")
		c.start(n)
	}
	for _, n := range c.nodes {
		c.waitReady(n)
	}
	var admin struct{ SecretID string }
	c.must(json.Unmarshal([]byte(c.expect(c.nodes[0], true, "", "acl", "bootstrap", "--json")), &admin))
	return c, admin.SecretID
}

func TestUpgrade_TokensWorkThroughEveryNodeAtEveryStep(t *testing.T) {
	t.Parallel()
	old := releaseOrSkip(t, secondRelease)
	c, admin := startReleaseWithACLs(t, old)
	c.env = append(c.env, "HOLDFAST_TOKEN="+admin)
	useAll := func(step string) {
		for _, n := range c.nodes {
			c.expect(n, true, "", "kv", "put", step+"/"+n.name, "1")
			c.expect(n, true, "", "lock", "locks/"+n.name, "--", "true")
		}
		c.expect(c.nodes[0], true, "", "send", step+"/", "--to", "here/copy/"+step+"/")
	}
	east := c.nodes[3]
	once := func() string { // sends an idempotent write; returns its status and index
		req, _ := http.NewRequestWithContext(t.Context(), http.MethodPut, east.api().URL+"/v1/kv/once", nil)
		req.Header = http.Header{"X-Consul-Token": {admin}, "Idempotency-Key": {"first"}}
		res, err := http.DefaultClient.Do(req)
		c.must(err)
		defer res.Body.Close()
		return res.Status + res.Header.Get("X-Consul-Index")
	}
	first := once()
	for _, n := range []*node{c.nodes[0], east, c.nodes[1], c.nodes[2]} {
		c.expect(c.nodes[0], false, "", "sites", "set", "west", "--read-only")
		c.expectSoon(c.nodes[0], true, "", "operator", "autopilot", "health")
		c.stop(n)
		n.bin = c.bin
		c.start(n)
		c.waitReady(n)
		useAll(n.name)
	}
	c.expectSoon(c.nodes[0], true, "west", "sites", "set", "west", "--read-only")
	useAll("all")
	if again := once(); again != first {
		t.Errorf("a write from before the upgrade is repeated: %s, then %s", first, again)
	}
	c.expectSoon(c.nodes[0], true, "", "operator", "autopilot", "health") // fails if a replica has diverged
}

// Each sample holds a data directory written by a voter of the release with that state format. It
// also holds answers.json, with the bodies and indexes that the voter returned for some requests.
func TestUpgrade_OpensTheDataOfEachRelease(t *testing.T) {
	t.Parallel()
	for _, format := range []string{"format-3", "format-4", "format-5", "format-6"} {
		t.Run(format, func(t *testing.T) { checkStoredData(t, "testdata/"+format+".tar.gz") })
	}
}

// The samples were written by the release that introduced site labels. The snapshot file has format 3,
// and the journal has segments of formats 1 and 2.
func TestUpgrade_RestoredSamplesKeepTheirSiteLabels(t *testing.T) {
	t.Parallel()
	for _, sample := range []string{"format-3.snap", "journal-with-labels"} {
		t.Run(sample, func(t *testing.T) {
			c := newCluster(t, voters[:1])
			n := c.nodes[0]
			c.expect(n, true, "restored", "restore", "--from", "testdata/"+sample, "--data-dir", n.data, "--node", n.name, "--site", n.site)
			c.start(n)
			c.waitReady(n)
			c.expect(n, true, "blue", "kv", "get", "app/colour")
			for _, path := range []string{"/v1/site-labels", "/v1/site-policies"} {
				if _, body, _, err := call(t.Context(), n, http.MethodGet, path, nil); err != nil || !strings.Contains(string(body), "canary") {
					t.Errorf("%s: %s, %v", path, body, err)
				}
			}
		})
	}
}

func checkStoredData(t *testing.T, stored string) {
	c := newCluster(t, voters[:1])
	n := c.nodes[0]
	if out, err := exec.Command("tar", "xzf", stored, "-C", c.dir).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	if err := os.Rename(filepath.Join(c.dir, "data"), n.data); err != nil {
		t.Fatal(err)
	}
	if out, err := exec.Command(c.bin, "check", n.data).CombinedOutput(); err != nil {
		t.Errorf("holdfast check: %v\n%s", err, out)
	}
	var answers map[string]struct {
		Index string
		Body  any
	}
	b, err := os.ReadFile(filepath.Join(c.dir, "answers.json"))
	if err == nil {
		err = json.Unmarshal(b, &answers)
	}
	if err != nil || len(answers) < 4 {
		t.Fatalf("%d answers, %v", len(answers), err)
	}
	c.start(n)
	c.waitReady(n)
	for path, was := range answers {
		status, body, header, err := call(t.Context(), n, http.MethodGet, path, nil)
		var now any
		if err == nil {
			err = json.Unmarshal(body, &now)
		}
		if err != nil || status != http.StatusOK {
			t.Errorf("%s: status %d, %v", path, status, err)
		} else if resetExpires(now, was.Body); !reflect.DeepEqual(now, was.Body) || header.Get("X-Consul-Index") != was.Index {
			t.Errorf("%s: at index %s, want %s: %.2000s", path, header.Get("X-Consul-Index"), was.Index, body)
		}
	}
	if w := put(n, "after", "1", ""); !w.ok {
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
