package backup_test

import (
	"bytes"
	"context"
	"errors"
	"os"
	"strings"
	"testing"

	"filippo.io/age"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/command"
)

func startWithKeys(t *testing.T) *client.Client {
	t.Helper()
	t.Chdir(t.TempDir())
	clitest.StartNodeWithKeys(t, clitest.NewNode(t), "app/a", "db/a")
	address := os.Getenv("HOLDFAST_HTTP_ADDR")
	c, err := client.New(client.Config{Addresses: []string{address}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return c
}

func TestRoutes_ReportRefuseAndAcceptEffects(t *testing.T) {
	c := startWithKeys(t)
	clitest.SucceedLines(t, "snapshot save s.snap", "backup set --to "+t.TempDir())
	file := func() *bytes.Reader { return bytes.NewReader(clitest.ContentsOf("s.snap")) }
	undo := func(ctx context.Context, prefix string, o client.UndoOptions) error {
		_, _, err := c.Undo(ctx, prefix, o)
		return err
	}
	const rename = "kv delete app/a;kv put app/b 1"
	for _, tc := range []struct {
		name, setup string
		kind        command.EffectKind
		change      func(context.Context) error
	}{
		{"undo", "kv mv db/ moved/ --recurse", command.EffectOverwrite, func(ctx context.Context) error {
			return undo(ctx, "moved/", client.UndoOptions{Revision: 1, Force: true})
		}},
		{"restore", rename, command.EffectMassDelete, func(ctx context.Context) error {
			return undo(ctx, "app/", client.UndoOptions{Archive: file(), Force: true})
		}},
		{"snapshot", rename, command.EffectMassDelete, func(ctx context.Context) error { _, err := c.Restore(ctx, file()); return err }},
	} {
		clitest.SucceedLines(t, strings.Split(tc.setup, ";")...)
		ctx := t.Context()
		if tc.name == "snapshot" { // Consul's route is checked only on request.
			ctx = client.AllowEffects(ctx)
		}
		for range 2 { // The effect remains, because neither request changes anything.
			if plan, err := client.DryRun(t.Context(), tc.change); err != nil || plan.Kinds().String() != string(tc.kind) || plan.Unchecked != "" {
				t.Errorf("%s: the dry run gives %+v, %v", tc.name, plan, err)
			}
			if err := tc.change(ctx); err == nil || cliutil.ErrorCode(err) != "unconfirmed" {
				t.Errorf("%s: without allow: %v", tc.name, err)
			}
		}
		if err := tc.change(client.AllowEffects(ctx, tc.kind)); err != nil {
			t.Errorf("%s: with allow: %v", tc.name, err)
		}
	}
	clitest.Succeed(t, "kv", "list").WantOutput(t, "app/a\ndb/a\n")
}

func TestRestore_OrdinaryUseHasNoEffect(t *testing.T) {
	startWithKeys(t)
	clitest.WantNoWarning(t, "kv put app/a good", "snapshot save s.snap", "snapshot save s.snap",
		"kv put new/a 1", "kv put new/b 1", "undo new/ --first-rev 2 --yes",
		"kv put app/a bad", "restore --from s.snap --prefix app/ --yes", "kv put app/a bad", "restore --from s.snap --yes")
	clitest.Succeed(t, "kv", "get", "app/a").WantOutput(t, "good\n")
}

func TestBackup_NeedsAllowOnlyForAWeakeningThatIsNotStated(t *testing.T) {
	c, location := startWithKeys(t), t.TempDir()
	clitest.SucceedLines(t, "backup set --keep 90d --to "+location, "backup require app/")
	err := c.SetBackup(t.Context(), &command.BackupSettings{To: location}) // The retention falls to its default.
	if e, ok := errors.AsType[*client.Error](err); !ok || e.Code != "unconfirmed" || e.Plan.Kinds().String() != "weaken-backup" {
		t.Errorf("settings without a retention: %v", err)
	}
	clitest.WantNoWarning(t, "backup set --keep 2d", "kv put app/a 2", "backup require app/ --remove", "backup off")
}

func TestBackup_IsEncryptedForAnX25519AndAPostQuantumKey(t *testing.T) {
	startWithKeys(t)
	//lint:ignore SA1019 Earlier releases generated such keys.
	old, err := age.GenerateX25519Identity()
	if err != nil {
		t.Fatal(err)
	}
	clitest.EditFile(t, "old.key", old.String())
	public, location := clitest.SucceedLines(t, "backup journal keygen new.key"), t.TempDir()
	clitest.SucceedLines(t, "backup set --to "+location+" --recipient "+public+" --recipient "+old.Recipient().String(), "kv put a 1 --journaled backup")
	clitest.WantLine(t, "backup journal print "+location, 1, "encrypted")
	for _, key := range []string{"old.key", "new.key"} {
		clitest.WantLine(t, "restore -o - --dry-run --from "+location+" --identity-file "+key, 0, "3 keys")
	}
	if !strings.HasPrefix(public, "age1pq1") {
		t.Errorf("keygen has made the key %.20s", public)
	}
}
