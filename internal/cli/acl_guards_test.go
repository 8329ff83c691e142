package cli

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
)

func TestAdministration_StopsLikelyMistakes(t *testing.T) {
	l := startWithACL(t, "--bootstrap-expect=1")
	l.request("GET", "/readyz", "")
	l.waitMember()
	root := tokenFrom(t, "acl", "bootstrap").SecretID
	t.Setenv("CONSUL_HTTP_TOKEN", root)
	t.Setenv(cliutil.StrictVariable, "1")
	doctorSays := func(t *testing.T, text string, want bool) {
		t.Helper()
		if out := cli(t, "", "doctor", "--json").out; strings.Contains(out, text) != want {
			t.Errorf("doctor should report %q: %v\n%s", text, want, out)
		}
	}

	t.Run("a lost deny rule", func(t *testing.T) {
		cli(t, `key_prefix "app/" { policy = "write" }`, "acl", "policy", "put", "app", "-").wantResult(t, 0)
		cli(t, `key_prefix "app/" { policy = "read" }`, "acl", "policy", "put", "reader", "-").wantResult(t, 0)
		cli(t, `key "app/secret/" { policy = "deny" }`, "acl", "policy", "put", "limit", "-").wantResult(t, 1, "does not protect")
		cli(t, `key_prefix "app/secret/" { policy = "deny" }`, "acl", "policy", "put", "limit", "-").wantResult(t, 0)
		cli(t, "", "acl", "role", "put", "team", "--policy=limit").wantResult(t, 0)
		id := tokenFrom(t, "acl", "token", "create", "--policy=reader", "--role=team").AccessorID
		cli(t, "", "acl", "token", "update", id, "--policy=app").wantResult(t, 0)
		for _, args := range []string{"token update " + id + " --role= --allow-empty", "role put team --policy=app", "role delete team --yes", "policy delete limit --yes", "policy put limit -"} {
			cli(t, "{}", strings.Fields("acl "+args)...).wantResult(t, 1, "app/secret/", "--allow-wider")
		}
		cli(t, "", "acl", "policy", "delete", "reader", "--yes").wantResult(t, 0)
		t.Setenv(cliutil.StrictVariable, "")
		cli(t, "", "acl", "policy", "delete", "limit").wantResult(t, 0, "app/secret/")
	})
	t.Run("management without a token", func(t *testing.T) {
		t.Setenv(cliutil.StrictVariable, "")
		doctorSays(t, "anonymous token", false)
		cli(t, "", "acl", "token", "update", "anonymous", "--policy=global-management").wantResult(t, 0, "warning:", "--allow-wider")
		doctorSays(t, "anonymous token", true)
		cli(t, "", "acl", "token", "update", "anonymous", "--policy=").wantResult(t, 0)
	})
	t.Run("a backup in a data directory", func(t *testing.T) {
		link := filepath.Join(t.TempDir(), "link")
		if err := os.Symlink(l.cfg.DataDir, link); err != nil {
			t.Fatal(err)
		}
		for _, args := range []string{"snapshot save", "backup set --to", "journal keygen", "journal --name=j --to"} {
			cli(t, "", append(strings.Fields(args), filepath.Join(link, "copy"))...).wantResult(t, 1, "inside the data directory")
		}
		t.Setenv(cliutil.StrictVariable, "")
		cli(t, "", "backup", "set", "--to", filepath.Join(link, "copy")).wantResult(t, 0, "warning:", "inside the data directory")
		doctorSays(t, "the backup is failing", true)
		cli(t, "", "backup", "off", "--yes").wantResult(t, 0)
	})
	t.Run("minutes for months", func(t *testing.T) {
		cli(t, "", "backup", "set", "--to", t.TempDir(), "--keep=6m").wantResult(t, 1, "not months")
	})
	t.Run("an old journal writer", func(t *testing.T) {
		c, err := client.New(client.Config{Addresses: []string{l.cfg.HTTP}, Token: root})
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		if _, err := c.AckJournal(t.Context(), "old", command.JournalAck{Location: "/srv/journal"}); err != nil {
			t.Fatal(err)
		}
		doctorSays(t, "older release", true)
	})
	t.Run("a removal without confirmation", func(t *testing.T) {
		cli(t, "", "operator", "remove-peer", "--id", l.cfg.Node).wantResult(t, 1, "--yes")
		cli(t, "", "operator", "tls", "optional").wantResult(t, 1, "--yes")
		cli(t, "", "operator", "lockout", "add", "--site=east").wantResult(t, 1, "--yes")
	})
}
