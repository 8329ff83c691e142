package copying_test

import (
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/copying/remotecopy"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

func TestCopy_GuardsMirroredKeysThatMayEndWithASession(t *testing.T) {
	long.Skip(t)
	source := startMigration(t)
	t.Chdir(t.TempDir())
	clitest.Succeed(t, "copy", "mirror", "m/", "--id", "m", "--from", "http://"+source)
	if out := clitest.Succeed(t, "kv", "export").Out; strings.Count(out, "maybe_ephemeral") != 2 {
		t.Errorf("only the mirrored keys must be marked: %s", out)
	}
	clitest.Succeed(t, "snapshot", "save", "s")
	clitest.Succeed(t, "copy", "mirror", "m/", "--id", "second", "--to", "here/second/")
	wantLifetimeEffect(t, "copy send m/ --to here/sent/")
	wantLifetimeEffect(t, "copy send m/ --file s --to here/file/")
	wantLifetimeEffect(t, "kv cp m/member copied")
	wantLifetimeEffect(t, "copy jobs end second --yes")
	clitest.WantNoWarning(t, "kv cp a b", "kv cp second/plain c")
	clitest.Succeed(t, "snapshot", "restore", "s", "--yes", "--allow=mass-delete") // The mirror still owns the keys.

	clitest.StartNodeWithKeys(t, clitest.NewNode(t), "a")
	wantLifetimeEffect(t, "restore --from s --prefix m/ --yes --allow mismatch")
	wantLifetimeEffect(t, "snapshot restore s --yes --allow mismatch")
	clitest.WantOnStderr(t, 0, "permanent", "restore", "--from=s", "--data-dir=d", "--node=n", "--site=home")
	clitest.Succeed(t, "snapshot", "restore", "s", "--yes", "--allow=mismatch,lifetime")
}

func TestRead_GuardsAnUnfinishedMirrorAtAnEdge(t *testing.T) {
	voter, free := clitest.NewNode(t), clitest.FreeAddresses(t, 2)
	clitest.StartNodeWithKeys(t, voter, "n/a", "other/a")
	cfg, _ := clitest.ParseAgent(t, "--node=till", "--site=shop", "--role=edge", "--log-level=error",
		"--data-dir", t.TempDir(), "--http", free[0], "--raft", free[1], "--join", voter.Config.Raft)
	edge := &clitest.Node{T: t, Config: cfg}
	edge.Start()
	t.Cleanup(func() { _ = edge.Stop() })
	link, err := remotecopy.NewLink(command.Endpoint{Addresses: []string{"http://" + voter.Config.HTTP}}, remotecopy.Network{})
	if err != nil {
		t.Fatal(err)
	}
	defer link.Close()
	call := func(r remotecopy.Request) {
		r.Scope.Prefix = "n/"
		if _, err := link.Call(t.Context(), &r); err != nil {
			t.Fatal(err)
		}
		edge.Request("GET", "/v1/kv/n/a?consistent", "")
	}
	t.Chdir(t.TempDir())
	t.Setenv("HOLDFAST_HTTP_ADDR", cfg.HTTP)

	call(remotecopy.Request{Own: &command.Mirror{ID: "m"}})
	clitest.WantLine(t, "kv pull n/ d", 1, "has not copied")
	clitest.WantLine(t, "kv list n/", 0, "is partial")
	clitest.WantLine(t, "kv export n/", 1, "has not copied")
	clitest.WantLine(t, "kv export n/ --partial", 0, `"partial":true`)
	clitest.WantLine(t, "kv cp --recurse n/ other/n/", 1, "has not copied")
	clitest.WantLine(t, "exec --prefix n/ -- false", 125, "has not copied")
	clitest.WantNoWarning(t, "kv list other/")
	clitest.Succeed(t, "snapshot", "save", "s", "--http-addr", voter.Config.HTTP)
	clitest.Succeed(t, "kv", "put", "other/b", "1")
	clitest.WantLine(t, "copy send n/ --file s --to here/other/ --mode repair --yes --http-addr "+voter.Config.HTTP, 1, "mass-delete:")

	done := remotecopy.Cursor{At: remotecopy.EndOf(1), Ephemeral: true}
	call(remotecopy.Request{Apply: &remotecopy.Batch{Mirror: "m", Cursor: &done}})
	clitest.WantNoWarning(t, "kv pull n/ d", "kv list n/")
	clitest.WantLine(t, "kv export n/", 0, "maybe_ephemeral")
}

// wantLifetimeEffect checks that a command line which makes keys permanent runs only with --allow.
func wantLifetimeEffect(t *testing.T, line string) {
	t.Helper()
	clitest.WantLine(t, line, 1, "permanent")
	clitest.WantLine(t, line+" --allow lifetime", 0, "")
}
