package copying_test

import (
	"context"
	"encoding/json"
	"errors"
	"os"
	"testing"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

func TestKVMove_GuardsLeavingARequiredPrefix(t *testing.T) {
	long.Skip(t)
	clitest.StartInDirWithACLs(t, "tf/a")
	clitest.SucceedLines(t, "backup set --to "+t.TempDir(), "backup require tf/", "kv mv tf/a tf/b")
	clitest.WantLine(t, "kv mv --recurse tf/ terraform/", 1, "backup")
}

func TestKVMove_GuardsRequirementsAndMirrorsThatItsTokenCannotList(t *testing.T) {
	long.Skip(t)
	clitest.StartInDirWithACLs(t, "team/x/a", "team/x/tf/a", "team/x/z", "team/m/a", "team/m/secret/k")
	clitest.SucceedLines(t, "backup set --to "+t.TempDir(), "backup require team/x/tf/", "copy mirror team/m/ --to here/copy/ --except team/m/secret/")
	t.Setenv("CONSUL_HTTP_TOKEN", clitest.TokenFrom(t, "acl", "token", "create", "--root", "team/", "--write-prefix", "team/").SecretID)
	clitest.SucceedLines(t, "kv mv x/tf/a x/tf/b", "kv mv x/a x/b", "kv cp m/a m/b")
	clitest.WantLine(t, "kv mv --recurse x/ y/", 1, "x/tf/b")
	clitest.WantLine(t, "kv cp m/secret/k m/k", 1, "mirror")
}

func TestMirror_DoesNotOverwriteAReleasedTarget(t *testing.T) {
	clitest.StartInDirWithACLs(t, "app/a")
	const mirror = "copy mirror app/ --to here/copy/ --replace --yes"
	clitest.SucceedLines(t, mirror+" --id m")
	var mirrors []struct{ ID string }
	if err := json.Unmarshal([]byte(clitest.SucceedLines(t, "copy mirrors --json")), &mirrors); err != nil {
		t.Fatal(err)
	}
	clitest.SucceedLines(t, "copy mirrors release --yes "+mirrors[0].ID, "kv put app/a 2", "kv put copy/a 3")
	clitest.WantLine(t, "copy jobs follow m", 1, "released")
	clitest.WantLine(t, mirror, 1, "overwrite:")
}

func TestSend_GuardsMovingMirroredKeysToAnotherCluster(t *testing.T) {
	other := clitest.NewNode(t)
	clitest.StartNodeWithKeys(t, other, "a")
	clitest.StartLocalMirror(t)
	move := "copy send app/ --mode move --yes --to " + other.Config.HTTP
	clitest.WantLine(t, move, 1, "withdraw:")
	clitest.SucceedLines(t, move+" --allow withdraw")
}

func TestMirror_FailbackKeepsWritesThatWereNeverDelivered(t *testing.T) {
	long.Skip(t)
	b := "http://" + clitest.StartMirrorPair(t, "g/a g/b")
	clitest.SucceedLines(t, "copy mirror g/ --id g --to "+b, "copy jobs switch g", "kv put g/late 1", "kv put g/a newer --http-addr "+b)
	failback := "copy mirror g/ --replace --yes --from " + b
	clitest.WantLine(t, failback, 1, "g/late")
	clitest.WantNoWarning(t, "kv put g/late 1 --http-addr "+b, failback)
}

func TestJobs_KeepMovedKeysOnEveryRoute(t *testing.T) {
	b := "http://" + clitest.StartMirrorPair(t, "m/a m/b m/c m/old/k")
	a := os.Getenv("HOLDFAST_HTTP_ADDR")
	clitest.SucceedLines(t, "copy send m/ --to "+b, "copy send m/old/ --mode move --yes --to "+b)
	clitest.WantLine(t, "copy send m/ --first-rev 3 --mode overwrite --yes --to "+b, 1, "overwrite:")
	clitest.WantLine(t, "copy mirror m/ --replace --yes --from "+a+" --http-addr "+b, 1, "overwrite:")
	clitest.WantLine(t, "copy compare "+a+" here --prefix m/ --repair a-to-b --yes --http-addr "+b, 1, "overwrite:")
	clitest.WantLine(t, "copy mirror m/ --replace --yes --allow expose --from "+a+" --http-addr "+b, 1, "overwrite:")
	clitest.WantLine(t, "copy mirror m/ --replace --allow overwrite --from "+a+" --http-addr "+b, 0, "following")
}

func TestSend_GuardsMovingRequiredKeysToAnotherCluster(t *testing.T) {
	long.Skip(t)
	b := "http://" + clitest.StartMirrorPair(t, "tf/a other/a")
	clitest.SucceedLines(t, "backup set --to "+t.TempDir(), "backup require tf/", "copy send other/ --mode move --yes --to "+b)
	move := "copy send tf/ --mode move --yes --allow expose --to " + b
	clitest.WantLine(t, move, 1, "wait for a backup")
	clitest.SucceedLines(t, move+" --allow weaken-backup")
}

func TestJobs_GuardATargetWhoseSourceWasRebuilt(t *testing.T) {
	long.Skip(t)
	b := "http://" + clitest.StartMirrorPair(t, "m/a m/b m/old/k p/a p/b p/late p/secret/k")
	clitest.SucceedLines(t, "copy send m/old/ --mode move --yes --to "+b, "copy send m/ --to "+b, "copy mirror p/ --except p/secret/ --id p --to "+b, "copy jobs switch p")
	clitest.StartNodeWithKeys(t, clitest.NewNode(t), "m/a", "m/b", "p/a", "p/b", "p/secret/k")
	clitest.WantLine(t, "copy send m/ --mode repair --yes --to "+b, 1, "overwrite:")
	const mirror = "copy mirror p/ --except p/secret/ --replace --yes --to "
	clitest.WantLine(t, mirror+b, 1, "overwrite:")
	clitest.SucceedLines(t, mirror+b+" --allow overwrite")
}

func TestJobs_NeedTheirEffectsAllowed(t *testing.T) {
	clitest.StartInDirWithACLs(t, "secret/k", "one/a", "many/b", "many/c", "more/b", "more/c", "kept/a", "app/a", "apple/a")
	clitest.Run(t, `key_prefix "public/" {policy="read"}`, "acl", "policy", "put", "public", "-")
	clitest.SucceedLines(t, "acl token update anonymous --policy public --allow expose", "kv put --ttl 1h ttl/a 1")
	for line, kind := range map[string]string{
		"copy send secret/ --to here/public/sent/":          "expose",
		"copy mirror secret/ --to here/public/mirrored/":    "expose",
		"copy send one/ --to here/many/ --mode repair":      "mass-delete",
		"copy compare here/one/ here/more/ --repair a-to-b": "mass-delete",
		"copy send app --to here/moved --mode move":         "mass-delete",
		"copy send ttl/ --to here/kept/ --mode overwrite":   "lifetime",
	} {
		before := clitest.SucceedLines(t, "kv tree")
		clitest.WantLine(t, line+" --dry-run", 1, kind+":")
		clitest.WantLine(t, line+" --yes", 1, "--allow "+kind)
		if after := clitest.SucceedLines(t, "kv tree"); after != before {
			t.Errorf("%s has changed the keys to %s", line, after)
		}
		clitest.WantNoWarning(t, line+" --yes --allow "+kind)
	}
	clitest.WantNoWarning(t, "copy send one/ --to here/two/", "copy mirror one/ --to here/three/ --id m", "copy jobs switch m",
		"kv put one/a 2", "copy send one/ --to here/three/ --mode repair", "kv put one/a 3", "copy send one/ --to here/three/ --mode repair", "copy jobs end m")
}

func TestJobRoutes_RefuseEffects(t *testing.T) {
	source := startMigration(t)
	for _, id := range []string{"a-release", "end", "switch"} {
		clitest.Succeed(t, "migrate", "from", "consul://"+source+"/m/", "--id", id, "--prefix", id+"/")
	}
	clitest.SucceedLines(t, "kv put one/a 1", "kv put many/b 2")
	c, err := client.New(client.Config{Addresses: []string{os.Getenv("HOLDFAST_HTTP_ADDR")}})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	mirrors, err := c.Mirrors(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	repair := command.JobSpec{Kind: command.JobSend, Mode: command.ModeRepair, From: command.Endpoint{Prefix: "one/"}, To: []command.Endpoint{{Prefix: "many/"}}}
	for name, tt := range map[string]struct {
		kind   command.EffectKind
		change func(context.Context) error
	}{
		"create":  {command.EffectMassDelete, func(ctx context.Context) error { _, err := c.StartJob(ctx, repair); return err }},
		"switch":  {command.EffectBreakLock, func(ctx context.Context) error { _, err := c.SwitchJob(ctx, "switch"); return err }},
		"end":     {command.EffectLifetime, func(ctx context.Context) error { return c.EndJob(ctx, "end", false) }},
		"release": {command.EffectLifetime, func(ctx context.Context) error { return c.ReleaseMirror(ctx, mirrors[0].ID) }},
	} {
		if plan, err := client.DryRun(t.Context(), tt.change); err != nil || !plan.Kinds().Has(tt.kind) {
			t.Errorf("%s: the dry run gives %+v, %v", name, plan, err)
		}
		if e, ok := errors.AsType[*client.Error](tt.change(t.Context())); !ok || e.Code != "unconfirmed" {
			t.Errorf("%s is not refused: %v", name, e)
		}
		if err := tt.change(client.AllowEffects(t.Context(), tt.kind)); err != nil {
			t.Errorf("%s is not accepted: %v", name, err)
		}
	}
}
