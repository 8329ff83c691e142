package origin_test

import (
	"testing"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

func TestOrigin_LimitsARepairToTheExportedPrefix(t *testing.T) {
	clitest.StartInDirWithKeys(t, "n/shop-1/x n/shop-2/x")
	clitest.RedirectLine(t, "kv export --all n/shop-", "n.json")
	const repair = "copy compare n.json here --prefix n/ --repair a-to-b"
	clitest.WantLine(t, repair, 0, "done: 2 equal")
	clitest.WantNoWarning(t, "kv put n/shop-3/x 1", repair+" --yes", "kv put n/depot/x 1")
	clitest.WantLine(t, repair, 1, "n/depot/x")
	clitest.WantLine(t, repair+" --allow-empty", 0, "1 deleted")
}

func TestOrigin_KeepsKeysThatTheFilesNeverHeld(t *testing.T) {
	clitest.StartInDirWithKeys(t, "p/a p/b p/c p/e u/a u/db u/db/host")
	clitest.SucceedLines(t, "kv pull --exclude e p/ excluded", "kv pull p/ d", "kv render p/ -o f.yaml")
	clitest.WantLine(t, "kv sync --prune --yes excluded p/", 1, "p/e")
	clitest.WantLine(t, "kv pull u/ u", 1, "could not be updated")
	clitest.WantLine(t, "kv sync --prune --yes u u/", 1, "u/db")

	clitest.EditFile(t, "d/b", "edited")
	clitest.WantNoWarning(t, "kv put p/new 1", "kv sync d p/")
	clitest.WantLine(t, "kv sync --prune --yes d p/", 1, "p/new")
	clitest.WantLine(t, "kv load f.yaml p/", 1, "p/b")
	for _, change := range []string{"kv put p/a hotfix", "kv delete p/a"} {
		clitest.SucceedLines(t, change)
		clitest.WantLine(t, "kv sync d p/", 1, "p/a")
		clitest.WantNoWarning(t, "kv sync d p/ --allow overwrite")
	}
}

func TestOrigin_AllowsRepeatedEditsAndSyncs(t *testing.T) {
	clitest.StartInDirWithKeys(t, "p/a p/b p/e p/sub/a p/sub/b")
	clitest.SucceedLines(t, "kv pull --exclude e p/ top/p")
	for _, args := range []string{"--exclude e top/p p/", "top/p/sub p/sub/", "--exclude e --all top /", "top/p other/ --allow mismatch", "--exclude e top/p p/"} {
		for _, text := range []string{"1", "2", "", "3"} {
			clitest.EditFile(t, "top/p/sub/new", text)
			clitest.WantNoWarning(t, "kv sync --prune --yes "+args)
		}
	}
	clitest.SucceedLines(t, "kv render p/sub/ -o f.yaml")
	for _, text := range []string{"a: 2\nb: 2\n", "a: 3\nb: 3\nnew: 1\n", "a: 4\nb: 4\n"} {
		clitest.EditFile(t, "f.yaml", text)
		clitest.WantNoWarning(t, "kv load --prune --yes f.yaml p/sub/")
	}
}

func TestTxn_MayGiveATTLThatItStates(t *testing.T) {
	clitest.StartInDirWithKeys(t, "k")
	clitest.EditFile(t, "renew", `[{"KV":{"Verb":"renew","Key":"k","TTL":"1h"}}]`)
	clitest.EditFile(t, "set", `[{"KV":{"Verb":"set","Key":"k","Value":"MQ==","TTL":"1h"}}]`)
	for _, line := range []string{"txn renew", "txn set"} {
		clitest.WantNoWarning(t, "kv put k 1", line)
	}
	clitest.WantNoWarning(t, "kv incr --ttl 1h new", "kv put --ttl 1h newer 1", "kv delete k", "txn set")
}

func TestSecrets_AreNotPrintedToPublicFiles(t *testing.T) {
	long.Skip(t)
	clitest.StartInDirWithKeys(t, "app/a")
	backup := t.TempDir()
	clitest.SucceedLines(t, "backup set --to "+backup, "kv put app/a 2 --journaled backup --wait 1m", "backup off --yes --allow weaken-backup")
	clitest.RedirectLine(t, "backup journal print --json "+backup, "f")
	if !clitest.FileHasMode("f", 0o600) {
		t.Error("other users can read the journal's values")
	}
}

func TestCompare_WarnsIfBothSidesAreTheSame(t *testing.T) {
	clitest.StartInDirWithKeys(t, "app/a")
	clitest.WantLine(t, "copy compare here/app/ here --prefix app/", 0, "compared with themselves")
}
