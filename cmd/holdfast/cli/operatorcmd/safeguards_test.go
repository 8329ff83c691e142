package operatorcmd

import (
	"net/http"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
)

func TestSafeguards_SurviveARestore(t *testing.T) {
	clitest.StartInDirWithACLs(t, "a")
	clitest.SucceedLines(t, "operator safeguards warn", "snapshot save s.snap")
	clitest.WantLine(t, "operator safeguards --json", 0, "false")
	clitest.Enforce(t, "")
	clitest.SucceedLines(t, "snapshot restore s.snap --yes")
	clitest.WantLine(t, "operator safeguards --json", 0, "true")
}

func TestSafeguards_RefuseAdministrativeEffectsUntilAllowed(t *testing.T) {
	clitest.StartBootstrapped(t)
	clitest.Enforce(t, "")
	clitest.Run(t, `key_prefix "a/" {policy="read"}`, "acl", "policy", "put", "app", "-").WantResult(t, 0)
	clitest.WantNoWarning(t, "sites label shop-1,shop-2 ring=a", "sites set shop-* --prefix config/",
		"acl role put team --policy app", "acl token create --role team --policy app --site ring=a", "acl mode deny --yes")
	for _, c := range []struct{ line, kind string }{
		{"sites label shop-1,shop-2 ring=b", "lock-out"},
		{"sites unset shop-*", "expose"},
		{"acl role delete team", "lock-out"},
		{"acl policy delete app", "lock-out"},
		{"acl token delete self", "lock-out"},
	} {
		for range 2 { // The first refusal must have changed nothing.
			if r := clitest.WantLine(t, c.line, 1, "--allow "+c.kind); strings.Count(r.Err, c.kind+":") != 1 {
				t.Errorf("%s: want one effect: %s", c.line, r.Err)
			}
		}
		clitest.WantNoWarning(t, c.line+" --allow "+c.kind)
	}
}

func TestSafeguards_AreEnforcedAtAnEdge(t *testing.T) {
	voter, free := clitest.NewNode(t), clitest.FreeAddresses(t, 2)
	clitest.StartNodeWithKeys(t, voter, "a")
	cfg, _ := clitest.ParseAgent(t, "--node=till", "--site=shop", "--role=edge", "--log-level=error",
		"--data-dir", t.TempDir(), "--http", free[0], "--raft", free[1], "--join", voter.Config.Raft)
	edge := &clitest.Node{T: t, Config: cfg}
	edge.Start()
	t.Cleanup(func() { _ = edge.Stop() })
	clitest.Enforce(t, "")
	clitest.SucceedLines(t, "kv put expiring 1 --ttl 1h")
	edge.Request("GET", "/v1/kv/expiring?consistent", "")
	const body = `{"From":"a","To":"expiring","Overwrite":true}`
	req, _ := http.NewRequestWithContext(t.Context(), "PUT", "http://"+cfg.HTTP+"/v1/copy", strings.NewReader(body))
	res, err := http.DefaultClient.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	_ = res.Body.Close()
	if res.StatusCode != http.StatusConflict {
		t.Errorf("a copy that removes a TTL: %s", res.Status)
	}
	edge.Request("PUT", "/v1/copy?allow=lifetime", body)
}
