package cli

import (
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
	"github.com/holdfast-db/holdfast/internal/transfer"
)

func TestCopy_GuardsMirroredKeysThatMayEndWithASession(t *testing.T) {
	source := startMigration(t)
	t.Chdir(t.TempDir())
	succeed(t, "mirror", "m/", "--id", "m", "--from", "http://"+source)
	if out := succeed(t, "kv", "export").out; strings.Count(out, "maybe_ephemeral") != 2 {
		t.Errorf("only the mirrored keys must be marked: %s", out)
	}
	succeed(t, "snapshot", "save", "s")
	succeed(t, "mirror", "m/", "--id", "second", "--to", "here/second/")
	wantGuarded(t, "send m/ --to here/sent/", "permanent")
	wantGuarded(t, "send m/ --file s --to here/file/", "permanent")
	wantGuarded(t, "kv cp m/member copied", "permanent")
	wantGuarded(t, "jobs end second --yes", "permanent")
	wantNoWarning(t, "kv cp a b", "kv cp second/plain c")
	succeed(t, "snapshot", "restore", "s", "--yes", "--all") // The mirror still owns the keys.

	startNodeWithKeys(t, newSingleNode(t), "a")
	wantGuarded(t, "restore --from s --prefix m/ --yes --allow-foreign", "permanent")
	wantGuarded(t, "snapshot restore s --yes --allow-foreign", "permanent")
	wantOnStderr(t, 0, "permanent", "restore", "--from=s", "--data-dir=d", "--node=n", "--site=home")
	succeed(t, "snapshot", "restore", "s", "--yes", "--allow-foreign", "--allow-permanent")
}

func TestRead_GuardsAnUnfinishedMirrorAtAnEdge(t *testing.T) {
	voter, free := newSingleNode(t), freeAddresses(t, 2)
	startNodeWithKeys(t, voter, "n/a", "other/a")
	cfg, _ := parseAgent(t, "--node=till", "--site=shop", "--role=edge", "--log-level=error",
		"--data-dir", t.TempDir(), "--http", free[0], "--raft", free[1], "--join", voter.cfg.Raft)
	edge := &singleNode{t: t, cfg: cfg}
	edge.start()
	t.Cleanup(func() { _ = edge.stop() })
	link, err := transfer.NewLink(command.Endpoint{Addresses: []string{"http://" + voter.cfg.HTTP}}, transfer.Network{})
	if err != nil {
		t.Fatal(err)
	}
	defer link.Close()
	call := func(r transfer.Request) {
		r.Scope.Prefix = "n/"
		if _, err := link.Call(t.Context(), &r); err != nil {
			t.Fatal(err)
		}
		edge.request("GET", "/v1/kv/n/a?consistent", "")
	}
	t.Chdir(t.TempDir())
	t.Setenv("HOLDFAST_HTTP_ADDR", cfg.HTTP)
	t.Setenv(cliutil.StrictVariable, "1")

	call(transfer.Request{Own: &command.Mirror{ID: "m"}})
	wantLine(t, "kv pull n/ d", 1, "has not copied")
	wantLine(t, "kv list n/", 0, "is partial")
	wantLine(t, "kv export n/", 0, `"partial":true`)
	wantNoWarning(t, "kv list other/")
	succeed(t, "snapshot", "save", "s", "--http-addr", voter.cfg.HTTP)
	succeed(t, "kv", "put", "other/b", "1")
	wantLine(t, "send n/ --file s --to here/other/ --mode repair --yes --http-addr "+voter.cfg.HTTP, 1, "partial mirror")

	done := transfer.Cursor{At: transfer.EndOf(1), SourceGuarantees: command.SourceGuarantees{Ephemeral: true}}
	call(transfer.Request{Apply: &transfer.Batch{Mirror: "m", Cursor: &done}})
	wantNoWarning(t, "kv pull n/ d", "kv list n/")
	wantLine(t, "kv export n/", 0, "maybe_ephemeral")
}
