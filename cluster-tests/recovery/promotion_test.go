package recovery

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/cluster-tests/harness"
	"github.com/holdfast-db/holdfast/command"
)

// fourRemote is ThreeSites with a second learner at east.
var fourRemote = append(slices.Clone(harness.ThreeSites), harness.Spec{Name: "e2", Site: "east", Home: false, Role: command.RoleLearner})

// startAs starts a stopped node with a new role. The last argument is the member through which the
// node joins the cluster.
func startAs(c *harness.Cluster, n *harness.Node, role command.Role, home bool, join *harness.Node) {
	c.T.Helper()
	n.Args = []string{"agent", "--node", n.Name, "--site", n.Site, "--role", string(role), "--join", join.Raft,
		"--data-dir", n.Data, "--http", n.HTTP, "--raft", n.Raft, "--fault-switch", n.Fault}
	if home {
		n.Args = append(n.Args, "--home")
	}
	n.Args = append(n.Args, c.Secure...)
	c.Start(n)
}

// rejoin runs `holdfast rejoin` for a stopped node and returns its report.
func rejoin(c *harness.Cluster, n, at *harness.Node) (r struct {
	Changes, Keys, First, Last, Common, Revision uint64
	File                                         string
}) {
	c.T.Helper()
	out, errs, err := c.Run(30*time.Second, at, append([]string{"rejoin", "--data-dir", n.Data, "--join", at.Raft, "--json"}, c.Secure...)...)
	if err != nil {
		c.T.Fatalf("rejoin %s: %v\n%s%s", n, err, out, errs)
	}
	if err := json.Unmarshal([]byte(out), &r); err != nil {
		c.T.Fatal(err)
	}
	return r
}

// votes reports whether the first node is a voter, according to the second node.
func votes(n, as *harness.Node) bool {
	var v struct {
		Servers []struct {
			Node  string
			Voter bool
		}
	}
	code, body, err := harness.Get(context.Background(), as, "/v1/operator/raft/configuration?stale")
	if err != nil || code != http.StatusOK || json.Unmarshal(body, &v) != nil {
		return false
	}
	for _, s := range v.Servers {
		if s.Node == n.Name {
			return s.Voter
		}
	}
	return false
}

// The home site is cut off and keeps accepting writes, while east is promoted. On first contact the
// old home site is fenced. The writes that only it has are saved to a file before its nodes rejoin.
func TestPromoteSite_FencesOldHomeWhichThenRejoins(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, fourRemote, harness.WithTLSOn)
	n1, e1, e2, w1 := c.Node("n1"), c.Node("e1"), c.Node("e2"), c.Node("w1")
	for i := range 20 {
		if w := harness.Put(n1, fmt.Sprintf("k/%d", i), "before", ""); !w.OK {
			t.Fatalf("put: %+v", w)
		}
	}
	c.WaitInSync(10 * time.Second)
	for site, want := range map[string]string{"east": "is still reachable", "nowhere": "there is no site"} {
		if _, errs, err := c.Run(10*time.Second, e1, "operator", "promote-site", site); err == nil || !strings.Contains(errs, want) {
			t.Errorf("promote %s: %v, %s; want %q", site, err, errs, want)
		}
	}

	c.CutOff("home")
	var late []string
	for i := range 7 {
		late = append(late, fmt.Sprintf("late/%d", i))
		if w := harness.Put(n1, late[i], "at the old home", ""); !w.OK {
			t.Fatalf("put at the old home: %+v", w)
		}
	}
	c.WaitInSync(10*time.Second, c.Node("n1"), c.Node("n2"), c.Node("n3"))
	plan := c.Promote(w1, "east") // through a node at a third site
	if plan.HomeSite != "home" || plan.Epoch != 2 || len(plan.Unreachable) != 3 {
		t.Errorf("the plan was %+v", plan)
	}
	seed := c.Node(plan.Seed)
	if w := harness.Put(w1, "k/0", "after", ""); !w.OK || w.Revision <= 1<<32 {
		t.Errorf("put by way of west: %+v", w)
	}
	c.WaitInSync(20*time.Second, e1, e2, w1)

	c.Heal()
	old := []*harness.Node{n1, c.Node("n2"), c.Node("n3")}
	for _, n := range old {
		c.Wait(20*time.Second, n.Name+" is fenced", func() bool {
			code, body, err := harness.Get(context.Background(), n, "/readyz")
			return err == nil && code == http.StatusServiceUnavailable && strings.Contains(string(body), "fenced because another site was promoted")
		})
		if w := harness.Put(n, "late/7", "refused", ""); w.OK || w.Status != http.StatusInternalServerError {
			t.Errorf("put at %s: %+v", n, w)
		}
		if a, err := harness.Read(n, "late/6", "stale"); err != nil || len(a.Entries) != 1 {
			t.Errorf("stale read at %s: %+v, %v", n, a, err)
		}
	}
	for _, n := range old {
		c.Stop(n)
		r := rejoin(c, n, e1)
		var keys []string
		for _, line := range readDivergentChanges(t, r.File) {
			keys = append(keys, line.Key)
			if value := "at the old home"; line.Op != "put" || string(line.Value) != value {
				t.Errorf("%s set aside %+v", n, line)
			}
		}
		if !slices.Equal(keys, late) || r.Changes != uint64(len(late)) {
			t.Errorf("%s set aside %q; want %q: %+v", n, keys, late, r)
		}
		startAs(c, n, command.RoleLearner, false, e1)
	}
	c.WaitInSync(30 * time.Second)

	// The promotion made one node of the site, the seed, its first voter. Make the other node a
	// voter too. Then check that the seed remains a voter when it restarts with its old flags.
	other := e2
	if seed == e2 {
		other = e1
	}
	c.Stop(other)
	startAs(c, other, command.RoleVoter, true, seed)
	c.Wait(20*time.Second, other.Name+" votes", func() bool { return votes(other, w1) })
	if out, errs, err := c.Run(20*time.Second, seed, "snapshot", "save", filepath.Join(t.TempDir(), "new-home.snap")); err != nil {
		t.Errorf("an archive of the new home: %v\n%s%s", err, out, errs)
	}
	c.Stop(seed)
	if out, errs, err := c.Run(20*time.Second, seed, "check", seed.Data); err != nil {
		t.Errorf("a check of the seed: %v\n%s%s", err, out, errs)
	}
	c.Start(seed)
	c.WaitReady(seed)
	c.WaitLeader(e1, e2)
	if !votes(seed, w1) {
		t.Errorf("%s votes no longer", seed)
	}
	if w := harness.Put(n1, "k/1", "by way of the old home", ""); !w.OK {
		t.Errorf("put: %+v", w)
	}
}

// divergentChange is a line of the file in which `holdfast rejoin` saves the changes that the new
// home site does not have.
type divergentChange struct {
	Revision uint64
	Op, Key  string
	Value    []byte
}

func readDivergentChanges(t *testing.T, path string) (lines []divergentChange) {
	t.Helper()
	f, err := os.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	for s := bufio.NewScanner(f); s.Scan(); {
		var l divergentChange
		if err := json.Unmarshal(s.Bytes(), &l); err != nil {
			t.Fatal(err)
		}
		lines = append(lines, l)
	}
	return lines
}

// The home site is destroyed and east is promoted. West has more recent data, which east must take
// over.
func TestPromoteSite_UsesTheMostRecentReplica(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, harness.ThreeSites)
	n1, e1, w1 := c.Node("n1"), c.Node("e1"), c.Node("w1")
	if w := harness.Put(n1, "a", "both have it", ""); !w.OK {
		t.Fatalf("put: %+v", w)
	}
	c.WaitInSync(10 * time.Second)
	c.CutOff("east")
	for i := range 30 {
		if w := harness.Put(n1, fmt.Sprintf("west/%d", i), "only west has it", ""); !w.OK {
			t.Fatalf("put: %+v", w)
		}
	}
	c.WaitInSync(10*time.Second, n1, w1)
	c.Kill(n1, c.Node("n2"), c.Node("n3"))
	c.Heal()
	plan := c.Promote(e1, "east")
	if plan.Seed != "e1" || plan.Source != "w1" {
		t.Errorf("the plan was %+v", plan)
	}
	c.WaitInSync(20*time.Second, e1, w1)
	if keys, err := harness.KeysUnder(e1, "west/", "consistent"); err != nil || len(keys) != 30 {
		t.Errorf("the new home has %d keys that only west had, %v", len(keys), err)
	}
	// Old voters without divergent writes do not need `holdfast rejoin`, only a new role.
	for _, name := range []string{"n1", "n2", "n3"} {
		startAs(c, c.Node(name), command.RoleLearner, false, e1)
	}
	c.WaitInSync(30 * time.Second)
}
