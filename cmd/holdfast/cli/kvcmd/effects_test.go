package kvcmd

import (
	"slices"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
)

func TestKV_NeedsItsEffectsAccepted(t *testing.T) {
	l := clitest.NewNode(t)
	clitest.StartNodeWithKeys(t, l, "app/a", "apple/a", "db/a", "db2/a", "k", "old/a")
	t.Chdir(clitest.DirWith(t, map[string]string{
		"tree":      `[{"KV":{"Verb":"delete-tree","Key":"db"}}]`,
		"set":       `[{"KV":{"Verb":"set","Key":"ttl/1"}}]`,
		"locked":    `{"key":"held/2","value":"bmV3"}`,
		"foreign":   `{"key":"k","value":"bmV3","origin":{"cluster":"0123456789abcdef"}}`,
		"protected": `{"key":"p","value":"bmV3","acl_mode":"deny"}`,
		"cut":       `{"key":"c","value":"bmV3","origin":{"cluster":"0123456789abcdef"},"more_records":true}`,
		"mayend":    `{"key":"m","value":"bmV3","maybe_ephemeral":true}`,
	}))
	session := clitest.SucceedLines(t, "session create")
	for _, n := range []string{"1", "2", "3"} {
		l.Request("PUT", "/v1/kv/held/"+n+"?acquire="+session, "1")
		clitest.SucceedLines(t, "kv put --ttl 1h ttl/"+n+" 1")
	}
	clitest.SucceedLines(t, "kv export old/ -o old", "kv put old/a later")
	for _, c := range []struct{ line, kind string }{
		{"kv delete held/1", "break-lock"},
		{"kv import locked", "break-lock"},
		{"kv delete --recurse held/", "break-lock"},
		{"kv delete --recurse app", "mass-delete"},
		{"txn tree", "mass-delete"},
		{"txn set", "lifetime"},
		{"kv cp --overwrite k ttl/2", "lifetime"},
		{"kv import foreign", "mismatch"},
		{"kv mv --overwrite k ttl/3", "lifetime"},
		{"kv import protected", "expose"},
		{"kv import cut", "overwrite"},
		{"kv import mayend", "lifetime"},
	} {
		before := clitest.SucceedLines(t, "kv export")
		clitest.WantLine(t, c.line, 1, "--allow "+c.kind)
		if !strings.HasPrefix(c.line, "txn") {
			clitest.WantLine(t, c.line+" --dry-run", 1, "effect: "+c.kind)
		}
		if clitest.SucceedLines(t, "kv export") != before {
			t.Errorf("%s has changed keys", c.line)
		}
		clitest.WantNoWarning(t, c.line+" --allow "+c.kind)
	}
	clitest.Run(t, string(clitest.ContentsOf("cut")), "kv", "import").WantResult(t, 1, "--allow overwrite")
	clitest.WantNoWarning(t, "kv import old") // It rolls a later write back.
}

func TestKV_EverydayUseHasNoEffects(t *testing.T) {
	clitest.StartInDirWithKeys(t, "app/a app/b")
	clitest.WantNoWarning(t, "kv put n 1", "kv incr --ttl 1h n", "kv put n 1", "kv renew --ttl 1h n", "kv delete n",
		"kv export app/ -o f", "kv export app/ -o f", "kv import f", "kv import f --prefix old/",
		"kv cp --recurse app/ b/", "kv mv --recurse b/ c/", "kv delete --recurse --yes c/")
}

func TestKVPut_NeedsTheLeaderOnceForText(t *testing.T) {
	n := clitest.NewFakeNode(t)
	clitest.SucceedLines(t, "kv put k v")
	if !slices.Equal(n.Queries, []string{"stale=", "cas=0&flags=0"}) {
		t.Errorf("sent %q", n.Queries)
	}
}

func TestKVDelete_PrintsHowToUndo(t *testing.T) {
	clitest.StartInDirWithKeys(t, "app/a app/b")
	_, undo, _ := strings.Cut(clitest.WantLine(t, "kv delete --recurse --yes app/", 0, "").Err, "run holdfast ")
	clitest.WantLine(t, undo+" --yes", 0, "")
	clitest.SucceedLines(t, "kv get app/a")
}
