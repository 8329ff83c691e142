package security

import (
	"cmp"
	"encoding/json"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/cluster-tests/harness"
)

func newSession(c *harness.Cluster, n *harness.Node) string {
	c.T.Helper()
	var made struct{ ID string }
	_, body := c.StatusOf(n, http.MethodPut, "/v1/session/create", "")
	json.Unmarshal([]byte(body), &made)
	if made.ID == "" {
		c.T.Fatalf("no session at %s: %s", n, body)
	}
	return made.ID
}

func TestSitePolicy_CoversEveryWayToChangeSomething(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, []harness.Spec{harness.ThreeSites[0], harness.ThreeSites[3]})
	home, east, snapshot := c.Nodes[0], c.Nodes[1], t.TempDir()+"/snapshot"
	c.Expect(home, true, "", "kv", "put", "prod/db", "first")
	c.Expect(home, true, "", "snapshot", "save", snapshot)
	then := time.Now().Format(time.RFC3339Nano)
	c.Expect(home, true, "", "kv", "put", "prod/db", "right")
	foreign, locking := newSession(c, home), newSession(c, east)
	c.StatusOf(east, http.MethodPut, "/v1/kv/prod/lock?acquire="+locking, "")
	c.Expect(home, true, "", "backup", "set", "--to", t.TempDir(), "--wait", "1m")
	other := harness.StartCluster(t, harness.ThreeSites[:1])
	c.Expect(home, true, "", "copy", "mirror", "prod/", "--to", "http://"+other.Nodes[0].HTTP+"/prod/", "--id", "m")
	before := harness.Exported(t, c, home)
	const unusedID = "0d5f3a52-7c1e-4b8a-9e46-2f1b6c9d8a70"

	for _, policy := range [][]string{{"east", "--read-only"}, {"ea*", "--write-prefix", "{site}/"}} {
		c.Expect(home, true, "east", append([]string{"sites", "set"}, policy...)...)
		named := `site policy "` + policy[0] + `"`
		for _, r := range [][3]string{
			{"PUT", "/v1/kv/prod/db", "wrong"}, {"DELETE", "/v1/kv/prod/db"}, {"DELETE", "/v1/kv/east?recurse"},
			{"PUT", "/v1/txn", `[{"KV":{"Verb":"set","Key":"east/a"}},{"KV":{"Verb":"delete-tree","Key":"prod/"}}]`},
			{"PUT", "/v1/bulk/", `{"key":"prod/db","value":"eA=="}`},
			{"PUT", "/v1/session/create", `{"Node":"n1"}`}, {"PUT", "/v1/session/destroy/" + foreign}, {"PUT", "/v1/session/destroy/" + locking},
			{"POST", "/v1/lock/prod/db?session=" + unusedID}, {"POST", "/v1/lock/east/a?session=" + unusedID, `{"Node":"n1"}`},
			{"PUT", "/v1/operator/autopilot/configuration", "{}"}, {"DELETE", "/v1/site-policies/" + policy[0]},
			{"PUT", "/v1/backup", `{"To":"/nowhere"}`}, {"DELETE", "/v1/backup"}, {"DELETE", "/v1/jobs/m"}, {"POST", "/v1/operator/raft/transfer-leader"},
			{"POST", "/v1/jobs", `{"Kind":"send","From":{"Prefix":"prod/"},"To":[{"Prefix":"copy/"}]}`},
		} {
			if status, body := c.StatusOf(east, r[0], r[1], r[2]); status != http.StatusForbidden || !strings.Contains(strings.ReplaceAll(body, `\`, ""), named) {
				t.Errorf("%v: %s %s: %d %s", policy, r[0], r[1], status, body)
			}
		}
		c.Expect(east, false, named, "undo", "prod/db", "--to", then, "--force", "--yes")
		c.Expect(east, false, named, "snapshot", "restore", snapshot, "--yes")
		if harness.Exported(t, c, home) != before {
			t.Fatalf("%v: the keys have changed", policy)
		}
		other.Expect(other.Nodes[0], false, "mirror", "kv", "put", "prod/db", "released")
		if policy[0] == "east" {
			c.Expect(east, false, named, "kv", "put", "east/a", "1")
			c.Expect(home, true, "no site policies", "sites", "unset", "east")
		}
	}

	c.Expect(east, true, "writes only under {site}/", "sites", "policies")
	c.Expect(east, true, "", "lock", "east/lock", "--", "true")
	c.Expect(east, true, "", "kv", "put", "east/a", "1")
	c.Expect(home, true, "via e1 at east", "kv", "history", "east/a")
	c.Expect(home, true, "", "copy", "send", "prod/", "--to", "here/copy/") // the voter runs this job, not the learner
	c.Expect(home, false, "never restricted", "sites", "set", home.Site, "--read-only")
	c.Expect(home, true, "", "copy", "jobs", "end", "m")
	c.Expect(home, true, "", "snapshot", "restore", snapshot, "--yes", "--allow", "mass-delete")
	c.Expect(east, false, "site policy", "kv", "put", "prod/db", "wrong")
}

func TestForwarding_TheLeaderAuthorizesForALearnerWithoutACLs(t *testing.T) {
	t.Parallel()
	c := harness.StartSecuredCluster(t)
	east, admin := c.Nodes[1], c.SecretOf("", "acl", "bootstrap")
	c.As(admin, true, "", "kv", "put", "prod/db", "right")
	c.Stop(east)
	east.Args = slices.DeleteFunc(east.Args, func(arg string) bool { return arg == "--acl" })
	c.Start(east)
	c.WaitReady(east)

	c.Expect(east, false, "anonymous token", "kv", "put", "prod/db", "wrong")
	c.Expect(east, false, "ACL not found", "kv", "put", "prod/db", "wrong", "--token", "guess")
	if status, body := c.StatusOf(east, http.MethodPut, "/v1/session/create", ""); status != http.StatusForbidden {
		t.Errorf("a session without a token: %d %s", status, body)
	}
	c.Expect(east, true, "", "kv", "put", "prod/db", "shown", "--token", admin)
	sessions := map[string]bool{}
	for _, n := range c.Nodes {
		req, _ := http.NewRequestWithContext(t.Context(), http.MethodPut, n.API().URL+"/v1/session/create", nil)
		req.Header = http.Header{"X-Consul-Token": {admin}, "Idempotency-Key": {"one"}}
		res, err := http.DefaultClient.Do(req)
		c.Must(err)
		var made struct{ ID string }
		c.Must(cmp.Or(json.NewDecoder(res.Body).Decode(&made), res.Body.Close()))
		sessions[made.ID] = true
	}
	if len(sessions) != 1 {
		t.Errorf("nodes with and without ACLs give different sessions for one idempotency key: %v", sessions)
	}
	c.As(admin, true, "via e1 at east", "kv", "history", "prod/db")
	c.As(admin, true, "via n1 at "+c.Voter.Site, "kv", "history", "prod/db")
	c.As(admin, true, "", "copy", "send", "prod/", "--to", "here/copy/")
}
