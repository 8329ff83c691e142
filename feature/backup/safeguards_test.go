package backup_test

import (
	"bytes"
	"context"
	"os"
	"strings"
	"testing"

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
	const grow = "kv put app/b 1;kv put app/c 1;kv put app/d 1"
	for _, tc := range []struct {
		name, setup string
		kind        command.EffectKind
		change      func(context.Context) error
	}{
		{"undo", "kv mv db/ moved/ --recurse", command.EffectOverwrite, func(ctx context.Context) error {
			return undo(ctx, "moved/", client.UndoOptions{Revision: 1, Force: true})
		}},
		{"restore", grow, command.EffectMassDelete, func(ctx context.Context) error {
			return undo(ctx, "app/", client.UndoOptions{Archive: file(), Force: true})
		}},
		{"require", "backup require app/", command.EffectWeakenBackup, func(ctx context.Context) error { return c.RemoveJournalRequirement(ctx, "app/") }},
		{"snapshot", grow, command.EffectMassDelete, func(ctx context.Context) error { _, err := c.Restore(ctx, file()); return err }},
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

func TestBackup_WeakeningNeedsAllow(t *testing.T) {
	startWithKeys(t)
	clitest.SucceedLines(t, "backup set --to "+t.TempDir(), "backup require app/", "backup require app/ --wait 9s")
	for _, line := range []string{"backup set --keep 2d --wait 0", "backup require app/ --remove"} {
		clitest.WantLine(t, line, 1, "--allow weaken-backup")
		clitest.SucceedLines(t, line+" --allow weaken-backup")
	}
	clitest.WantNoWarning(t, "backup off")
}
