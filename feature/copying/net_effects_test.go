package copying_test

import (
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

// startWithShop starts a node with the given keys, and an edge at shop-1 that holds config/. The CLI is strict.
func startWithShop(t *testing.T, keys string) {
	clitest.NeedExtendedAttributes(t)
	home, edge := clitest.NewNode(t), clitest.NewNode(t)
	clitest.StartNodeWithKeys(t, home, strings.Fields(keys)...)
	clitest.SucceedLines(t, "sites set shop-* --prefix config/")
	edge.Config, _ = clitest.ParseAgent(t, "--node=s1", "--site=shop-1", "--role=edge", "--log-level=error", "--join", home.Config.Raft,
		"--data-dir", t.TempDir(), "--http", edge.Config.HTTP, "--raft", edge.Config.Raft)
	edge.Start()
	t.Cleanup(func() { _ = edge.Stop() })
	clitest.Eventually(t, "the edge is registered", func() bool {
		return strings.Contains(clitest.Run(t, "", "nodes").Out, "shop-1")
	})
	t.Chdir(t.TempDir())
}

func TestEffects_DescribeTheNetResultAtSites(t *testing.T) {
	long.Skip(t)
	startWithShop(t, "config/a config/b saved/a saved/b hq/a hq/pay")

	// A strict script may publish the same files again, but not new ones.
	clitest.SucceedLines(t, "kv put staging/conf 1", "kv pull staging/ work")
	clitest.WantLine(t, "kv sync work config/app/", 1, "--allow expose")
	clitest.SucceedLines(t, "kv sync work config/app/ --allow expose", "kv put staging/conf 2", "kv pull staging/ work", "kv sync work config/app/")
	clitest.SucceedLines(t, "kv put staging/new 3", "kv pull staging/ work")
	clitest.WantLine(t, "kv sync work config/app/", 1, "--allow expose")
	clitest.SucceedLines(t, "kv sync work config/app/ --allow expose")

	for _, from := range []string{"saved", "hq"} {
		clitest.SucceedLines(t, strings.Split(strings.ReplaceAll("kv pull @/ @;kv render @/ -o @.yaml", "@", from), ";")...)
	}
	for _, line := range []string{
		"kv cp --recurse --overwrite @/ config/", "kv sync @ config/", "kv load @.yaml config/",
		"copy send @/ --to here/config/ --mode overwrite --yes", "kv mv --recurse --overwrite @/ config/",
	} {
		clitest.SucceedLines(t, "kv put config/a changed")
		if r := clitest.WantLine(t, strings.ReplaceAll(line, "@", "hq"), 1, "--allow expose"); !strings.Contains(r.Err, "hq/pay") || strings.Contains(r.Err, "hq/a") {
			t.Errorf("%s should name only the new key: %s", line, r.Err)
		}
		clitest.WantNoWarning(t, strings.ReplaceAll(line, "@", "saved"))
	}

	const deleteTree = `{"KV":{"Verb":"delete-tree","Key":"config/app/"}}`
	clitest.EditFile(t, "delete", "["+deleteTree+"]")
	clitest.EditFile(t, "replace", "["+deleteTree+`,{"KV":{"Verb":"set","Key":"config/app/conf"}},{"KV":{"Verb":"set","Key":"config/app/new"}}]`)
	clitest.EditFile(t, "fewer.yaml", "conf: 1\n")
	for _, c := range []struct {
		line  string
		named bool
	}{
		{"kv delete --dry-run config/a", true},
		{"kv delete --dry-run config/absent", false},
		{"kv delete --dry-run --recurse config/absent/", false},
		{"kv delete --yes --recurse hq/", false},
		{"kv load --dry-run --prune fewer.yaml config/app/", true},
		{"txn replace", false},
		{"txn delete", true},
		{"kv delete --yes --recurse config/", true},
	} {
		if r := clitest.Succeed(t, strings.Fields(c.line)...); strings.Contains(r.Err, "shop-1") != c.named {
			t.Errorf("%s should name the shop: %v, but says %q", c.line, c.named, r.Err)
		}
	}
}

func TestCopy_ExposesOnlyTheValuesThatItChanges(t *testing.T) {
	clitest.StartInDirWithACLs(t, "public/k", "secret/k")
	clitest.Run(t, `key_prefix "public/" {policy="read"}`, "acl", "policy", "put", "public", "-")
	clitest.SucceedLines(t, "acl token update anonymous --policy public", "kv put public/k same", "kv put secret/k same")
	clitest.WantNoWarning(t, "kv cp --overwrite --recurse secret/ public/", "kv put secret/k password")
	clitest.WantLine(t, "kv cp --overwrite --recurse secret/ public/", 1, "--allow expose")
}

func TestEffects_RenamingIsAMassDeleteOnlyIfNoNameRemains(t *testing.T) {
	long.Skip(t)
	clitest.StartInDirWithKeys(t, "k")
	for _, line := range []string{"kv sync --prune --yes dir app/", "kv load --prune --yes doc.yaml app/", "copy send src/ --to here/app/ --mode repair --yes"} {
		for pairs, status := range map[string]int{
			"a=x newb=two newc=z":      0,
			"a=edited newb=two newc=z": 0,
			"a=x newb=x newc=x":        0,
			"newa=x newb=two newc=z":   1,
			"newa=x newb=two newc=new": 1,
		} {
			clitest.SucceedLines(t, "kv delete --recurse --yes app/", "kv delete --recurse --yes src/", "kv put app/a x", "kv put app/b two", "kv put app/c z")
			files := map[string]string{}
			for pair := range strings.FieldsSeq(pairs) {
				name, value, _ := strings.Cut(pair, "=")
				files["dir/"+name], files["doc.yaml"] = value, files["doc.yaml"]+name+": \""+value+"\"\n"
				clitest.SucceedLines(t, "kv put src/"+name+" "+value)
			}
			t.Chdir(clitest.DirWith(t, files))
			if r := clitest.Run(t, "", strings.Fields(line)...); r.Status != status || strings.Contains(r.Err, "mass-delete") != (status == 1) {
				t.Errorf("%s with %s: %+v", line, pairs, r)
			}
			clitest.SucceedLines(t, line+" --allow mass-delete")
		}
	}
}
