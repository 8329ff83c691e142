package effectstest

import (
	"maps"
	"os"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
	"github.com/holdfast-db/holdfast/feature/security/pki"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

func TestDryRun_ReportsAllProblemsAndExitsAsTheRealRun(t *testing.T) {
	long.Skip(t)
	large := strings.Repeat("1", 600_000)
	ruleCase{
		keys: "text/a text/b text/c shrinks/a shrinks/b shrinks/c lost/a lost/b",
		files: map[string]string{
			"bad/a": "x", "bad/b": "y", "bad/c": large, "bad/d": large, "good/a": "1", "doc.yaml": "{a: x, b: y}",
		},
		setup: []string{
			"schema set app/ --format json", "quota set app/ --keys 2", "quota set shrinks/ --bytes 1", "copy mirror text/ --to here/mirrored/ --id m",
			"quota set few/ --keys 2", "snapshot save s.snap", "kv delete --recurse lost/", "quota set lost/ --keys 1", "sites label shop a=b",
		},
	}.prepare(t)
	reader := "--token " + clitest.TokenFrom(t, "acl", "token", "create", "--read-prefix", "app/").SecretID

	for _, c := range []struct {
		line     string
		problems []string
	}{
		{"kv sync bad app/", []string{`"app/a"`, `"app/b"`, `"app/c"`, `"app/d"`, "quota exceeded"}},
		{"kv import bad --prefix app/", []string{`"app/a"`, `"app/b"`, `"app/c"`, `"app/d"`, "quota exceeded"}},
		{"kv load doc.yaml app/", []string{`"app/a"`, `"app/b"`}},
		{"kv cp --recurse text/ app/", []string{`"app/a"`, `"app/b"`, `"app/c"`, "quota exceeded"}},
		{"kv load doc.yaml app/ " + reader, []string{"Permission denied", `"app/a"`, `"app/b"`}},
		{"kv sync good app/ --await nowhere --journaled none", []string{"nowhere"}},
		{"kv import good --prefix app/ --journaled none", []string{"no such journal"}},
		{"restore --from s.snap --prefix lost/ --yes", []string{"quota exceeded"}},
		{"rollout start --from text/ --to few/{site}/ --sites shop --detach", []string{"quota exceeded"}},
		{"kv sync good app/ " + reader, []string{"Permission denied"}},
		{"kv sync good mirrored/", []string{"mirror"}},
		{"kv delete --recurse mirrored/", []string{"mirror"}},
		{"kv delete text/a --cas 1", []string{"index"}},
		{"kv sync good app/ --cas 1 --exclude a,b", []string{"--exclude"}},
		{"kv sync --prune good shrinks/", []string{"mass-delete"}},
		{"kv sync --prune good shrinks/ --allow mass-delete", nil},
		{"kv sync good app/ --await all", nil},
		{"kv import good --prefix app/", nil},
	} {
		before, status := stateOf(t), min(len(c.problems), 1)
		r := clitest.WantLine(t, c.line+" --dry-run", status, "")
		for _, problem := range c.problems {
			if !strings.Contains(r.Err, problem) {
				t.Errorf("the dry run of %s does not report %s: %s", c.line, problem, r.Err)
			}
		}
		if !maps.Equal(before, stateOf(t)) {
			t.Errorf("the dry run of %s has changed keys", c.line)
		}
		clitest.WantLine(t, c.line, status, "")
	}

	clitest.WantLine(t, "copy send --dry-run text/ --to here/few/", 1, "quota exceeded") // The job would wait for room.
	clitest.WantLine(t, "kv load --dry-run --exit-code doc.yaml app/ "+reader, 1, "schema violation")
	clitest.SucceedLines(t, "kv put app/a 2")
	clitest.WantLine(t, "kv sync --dry-run --exit-code good app/ "+reader, 5, "update app/a")
}

func TestTokenCreate_GrantsOnlyTheKeyAndTheFolderOfAName(t *testing.T) {
	ruleCase{keys: "app app/a app-billing/card runs/2026-12"}.prepare(t)
	token := " --token " + clitest.TokenFrom(t, strings.Fields("acl token create --sessions --read-prefix app --read-prefix runs/2026- --write-prefix locks/nightly")...).SecretID
	for key, status := range map[string]int{"app": 0, "app/a": 0, "runs/2026-12": 0, "app-billing/card": 1} {
		clitest.WantLine(t, "kv get "+key+token, status, "")
	}
	clitest.WantLine(t, "lock"+token+" locks/nightly -- true", 0, "")
}

func TestFiles_AreRefusedOnlyForTheClustersRealSecrets(t *testing.T) {
	long.Skip(t)
	secret, other := pki.NewSecret(), pki.NewSecret()
	t.Chdir(clitest.DirWith(t, map[string]string{"real/secret": "# the cluster\r\n" + secret + "\r\n", "other/secret": other + "\n"}))
	if err := os.Chmod("real/secret", 0o600); err != nil {
		t.Fatal(err)
	}
	node := clitest.StartWithACL(t, "--bootstrap-expect=1", "--tls=auto", "--tls-secret-file=real/secret")
	node.WaitMember()
	admin := clitest.TokenFrom(t, "acl", "bootstrap").SecretID
	t.Setenv("CONSUL_HTTP_TOKEN", admin)
	public := clitest.SucceedLines(t, "backup journal keygen real/backup.key")
	clitest.SucceedLines(t, "backup journal keygen other/backup.key", "backup set --wait 0 --to "+t.TempDir()+" --recipient "+public)
	clitest.EditFile(t, "real/admin.env", "export HOLDFAST_TOKEN='"+admin+"'\n")
	clitest.EditFile(t, "other/app.env", "HOLDFAST_TOKEN="+clitest.TokenFrom(t, "acl", "token", "create", "--read-prefix", "app/").SecretID)
	t.Setenv("CONSUL_HTTP_TOKEN", clitest.TokenFrom(t, "acl", "token", "create", "--write-prefix", "app/").SecretID)

	for _, line := range []string{"kv sync DIR app/", "kv import --prefix app/ DIR"} {
		r := clitest.Run(t, "", strings.Fields(strings.Replace(line, "DIR", "real", 1))...)
		r.WantResult(t, 1, "cluster secret (app/secret)", "backup (app/backup.key)", "manage ACLs (app/admin.env)")
		clitest.WantNoWarning(t, strings.Replace(line, "DIR", "other", 1))
	}
	clitest.WantLine(t, "kv put app/k @real/secret", 1, "--allow expose")
	clitest.WantNoWarning(t, "kv put app/k @other/secret")
}
