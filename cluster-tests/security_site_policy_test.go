package clustertests

import (
	"cmp"
	"encoding/json"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"
)

// statusOf sends a request, and returns the status and the body.
func (c *cluster) statusOf(n *node, method, path, body string) (int, string) {
	c.t.Helper()
	status, answer, _, err := call(c.t.Context(), n, method, path, []byte(body))
	c.must(err)
	return status, string(answer)
}

func (c *cluster) newSession(n *node) string {
	c.t.Helper()
	var made struct{ ID string }
	_, body := c.statusOf(n, http.MethodPut, "/v1/session/create", "")
	if json.Unmarshal([]byte(body), &made); made.ID == "" {
		c.t.Fatalf("no session at %s: %s", n, body)
	}
	return made.ID
}

func TestSitePolicy_CoversEveryWayToChangeSomething(t *testing.T) {
	t.Parallel()
	c := startCluster(t, []spec{threeSites[0], threeSites[3]})
	home, east, snapshot := c.nodes[0], c.nodes[1], t.TempDir()+"/snapshot"
	c.expect(home, true, "", "kv", "put", "prod/db", "first")
	c.expect(home, true, "", "snapshot", "save", snapshot)
	then := time.Now().Format(time.RFC3339Nano)
	c.expect(home, true, "", "kv", "put", "prod/db", "right")
	foreign, locking := c.newSession(home), c.newSession(east)
	c.statusOf(east, http.MethodPut, "/v1/kv/prod/lock?acquire="+locking, "")
	c.expect(home, true, "", "backup", "set", "--to", t.TempDir(), "--wait", "1m")
	other := startCluster(t, threeSites[:1])
	c.expect(home, true, "", "mirror", "prod/", "--to", "http://"+other.nodes[0].http+"/prod/", "--id", "m")
	before := exported(t, c, home)

	for _, policy := range [][]string{{"east", "--read-only"}, {"ea*", "--write-prefix", "{site}/"}} {
		c.expect(home, true, "east", append([]string{"sites", "set"}, policy...)...)
		named := `site policy "` + policy[0] + `"`
		for _, r := range [][3]string{
			{"PUT", "/v1/kv/prod/db", "wrong"}, {"DELETE", "/v1/kv/prod/db"}, {"DELETE", "/v1/kv/east?recurse"},
			{"PUT", "/v1/txn", `[{"KV":{"Verb":"set","Key":"east/a"}},{"KV":{"Verb":"delete-tree","Key":"prod/"}}]`},
			{"PUT", "/v1/bulk/", `{"key":"prod/db","value":"eA=="}`},
			{"PUT", "/v1/session/create", `{"Node":"n1"}`}, {"PUT", "/v1/session/destroy/" + foreign}, {"PUT", "/v1/session/destroy/" + locking},
			{"PUT", "/v1/operator/autopilot/configuration", "{}"}, {"DELETE", "/v1/site-policies/" + policy[0]},
			{"PUT", "/v1/backup", `{"To":"/nowhere"}`}, {"DELETE", "/v1/backup"}, {"DELETE", "/v1/jobs/m"}, {"POST", "/v1/operator/raft/transfer-leader"},
			{"POST", "/v1/jobs", `{"Kind":"send","From":{"Prefix":"prod/"},"To":[{"Prefix":"copy/"}]}`},
		} {
			if status, body := c.statusOf(east, r[0], r[1], r[2]); status != http.StatusForbidden || !strings.Contains(strings.ReplaceAll(body, `\`, ""), named) {
				t.Errorf("%v: %s %s: %d %s", policy, r[0], r[1], status, body)
			}
		}
		c.expect(east, false, named, "undo", "prod/db", "--to", then, "--force", "--yes")
		c.expect(east, false, named, "snapshot", "restore", snapshot)
		if exported(t, c, home) != before {
			t.Fatalf("%v: the keys have changed", policy)
		}
		other.expect(other.nodes[0], false, "mirror", "kv", "put", "prod/db", "released")
		if policy[0] == "east" {
			c.expect(east, false, named, "kv", "put", "east/a", "1")
			c.expect(home, true, "no site policies", "sites", "unset", "east")
		}
	}

	c.expect(east, true, "east (writes only under east/)", "sites")
	c.expect(east, true, "", "lock", "east/lock", "--", "true")
	c.expect(east, true, "", "kv", "put", "east/a", "1")
	c.expect(home, true, "via e1 at east", "kv", "history", "east/a")
	c.expect(home, true, "", "send", "prod/", "--to", "here/copy/") // the voter runs this job, not the learner
	c.expect(home, false, "never restricted", "sites", "set", home.site, "--read-only")
	c.expect(home, true, "", "jobs", "end", "m")
	c.expect(home, true, "", "snapshot", "restore", snapshot)
	c.expect(east, false, "site policy", "kv", "put", "prod/db", "wrong")
}

func TestForwarding_TheLeaderAuthorizesForALearnerWithoutACLs(t *testing.T) {
	t.Parallel()
	c := startSecuredCluster(t)
	east, admin := c.nodes[1], c.secretOf("", "acl", "bootstrap")
	c.as(admin, true, "", "kv", "put", "prod/db", "right")
	c.stop(east)
	east.args = slices.DeleteFunc(east.args, func(arg string) bool { return arg == "--acl" })
	c.start(east)
	c.waitReady(east)

	c.expect(east, false, "anonymous token", "kv", "put", "prod/db", "wrong")
	c.expect(east, false, "ACL not found", "kv", "put", "prod/db", "wrong", "--token", "guess")
	if status, body := c.statusOf(east, http.MethodPut, "/v1/session/create", ""); status != http.StatusForbidden {
		t.Errorf("a session without a token: %d %s", status, body)
	}
	c.expect(east, true, "", "kv", "put", "prod/db", "shown", "--token", admin)
	sessions := map[string]bool{}
	for _, n := range c.nodes {
		req, _ := http.NewRequestWithContext(t.Context(), http.MethodPut, n.api().URL+"/v1/session/create", nil)
		req.Header = http.Header{"X-Consul-Token": {admin}, "Idempotency-Key": {"one"}}
		res, err := http.DefaultClient.Do(req)
		c.must(err)
		var made struct{ ID string }
		c.must(cmp.Or(json.NewDecoder(res.Body).Decode(&made), res.Body.Close()))
		sessions[made.ID] = true
	}
	if len(sessions) != 1 {
		t.Errorf("nodes with and without ACLs give different sessions for one idempotency key: %v", sessions)
	}
	c.as(admin, true, "via e1 at east", "kv", "history", "prod/db")
	c.as(admin, true, "via n1 at "+c.voter.site, "kv", "history", "prod/db")
	c.as(admin, true, "", "send", "prod/", "--to", "here/copy/")
}
