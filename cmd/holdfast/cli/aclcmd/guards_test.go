package aclcmd

import (
	"bytes"
	"crypto/ed25519"
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/security/login/logintest"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

func TestAdministration_StopsLikelyMistakes(t *testing.T) {
	long.Skip(t)
	l := clitest.StartWithACL(t, "--bootstrap-expect=1")
	l.Request("GET", "/readyz", "")
	l.WaitMember()
	root := clitest.TokenFrom(t, "acl", "bootstrap").SecretID
	t.Setenv("CONSUL_HTTP_TOKEN", root)
	doctorSays := func(t *testing.T, text string, want bool) {
		t.Helper()
		if out := clitest.Run(t, "", "doctor", "--json").Out; strings.Contains(out, text) != want {
			t.Errorf("doctor should report %q: %v\n%s", text, want, out)
		}
	}

	t.Run("a lost deny rule", func(t *testing.T) {
		clitest.Run(t, `key_prefix "app/" { policy = "write" }`, "acl", "policy", "put", "app", "-").WantResult(t, 0)
		clitest.Run(t, `key_prefix "app/" { policy = "read" }`, "acl", "policy", "put", "reader", "-").WantResult(t, 0)
		clitest.Run(t, `key "app/secret/" { policy = "deny" }`, "acl", "policy", "put", "limit", "-").WantResult(t, 1, "does not protect")
		clitest.Run(t, `key_prefix "app/secret/" { policy = "deny" }`, "acl", "policy", "put", "limit", "-").WantResult(t, 0)
		clitest.Run(t, "", "acl", "role", "put", "team", "--policy=limit").WantResult(t, 0)
		id := clitest.TokenFrom(t, "acl", "token", "create", "--policy=reader", "--role=team").AccessorID
		clitest.Run(t, "", "acl", "token", "update", id, "--policy=app").WantResult(t, 0)
		for _, args := range []string{"token update " + id + " --role= --allow-empty", "role put team --policy=app", "role delete team --yes", "policy delete limit --yes", "policy put limit -"} {
			clitest.Run(t, "{}", strings.Fields("acl "+args)...).WantResult(t, 1, "app/secret/", "--allow expose")
		}
		token := clitest.TokenFrom(t, "acl", "token", "create", "--policy=app", "--role=team")
		refusal := clitest.Run(t, "", "acl", "token", "update", token.SecretID, "--role=", "--allow-empty")
		refusal.WantResult(t, 1, "token update "+token.AccessorID) // The command to repeat has no secret.
		clitest.Run(t, "", "acl", "policy", "delete", "reader", "--yes").WantResult(t, 0)
		clitest.Run(t, "", "acl", "policy", "delete", "limit", "--allow=expose,lock-out").WantResult(t, 0)
	})
	t.Run("logins that are valid at every site", func(t *testing.T) {
		const plain, perSite, remedy = `key "x" { policy = "read" } `, `key_prefix "{site}/" { policy = "read" }`, "--token-scope site"
		issuer, dir := logintest.New("https://issuer.test"), t.TempDir()
		jwt, sink := filepath.Join(dir, "jwt"), filepath.Join(dir, "sink")
		if err := os.WriteFile(jwt, []byte(issuer.JWT("till", nil)), 0o600); err != nil {
			t.Fatal(err)
		}
		run := func(in, line string, status int, parts ...string) {
			t.Helper()
			clitest.Run(t, in, strings.Fields(line)...).WantResult(t, status, parts...)
		}
		run(fmt.Sprintf(`{"JWTValidationPubKeys": [%q], "JWTSupportedAlgs": ["ES256"], "BoundAudiences": [%q], "ClaimMappings": {"sub": "sub"}}`,
			issuer.PublicKey(), logintest.Audience), "acl auth-method create tills -", 0)
		run(plain, "acl policy put till -", 0)
		run(perSite, "acl policy put unbound -", 0)
		run("", "acl role put till --policy=till", 0)
		run("", "acl binding-rule create --method=tills --bind-type=role --bind-name=till", 0)
		run("", "acl binding-rule create --method=tills --bind-type=policy --bind-name=of-${value.sub} --selector=value.sub==other", 0)
		run(perSite, "acl policy put of-till -", 1, remedy)
		run("", "acl role put till --policy=till --policy=unbound", 1, remedy)
		run(plain+perSite, "acl policy put till -", 1, remedy)
		run(plain+perSite, "acl policy put till - --allow expose", 0)
		run("", "acl auth-method update tills --description=unrelated", 0)
		doctorSays(t, "auth_method_unscoped", true)
		login := "login --method=tills --bearer-token-file=" + jwt + " --token-sink-file=" + sink
		run("", login, 0)
		run("", "acl auth-method update tills --token-scope=site", 0, "until they expire")
		doctorSays(t, "auth_method_unscoped", false)
		doctorSays(t, "token_unscoped", true)
		run("", "acl auth-method update tills --token-scope=cluster", 1, remedy)
		run("", login, 0)
		if secret, _ := os.ReadFile(sink); !strings.Contains(string(secret), "@") {
			t.Error("the file does not name the token's site")
		}
	})
	t.Run("a token that loses a site", func(t *testing.T) {
		clitest.WantLine(t, "sites label shop-1,shop-2 ring=canary --yes", 0, "")
		clitest.WantLine(t, "kv put k v --await site:", 1, "names no site")
		update := "acl token update " + clitest.TokenFrom(t, "acl", "token", "create", "--policy=global-management", "--site=shop-*").AccessorID
		clitest.WantLine(t, update+" --site=shops-*", 1, "shop-1")
		clitest.WantLine(t, update+" --site=shop-2", 1, "shop-1")
		clitest.WantLine(t, update+" --site=ring=canary", 0, "")
		clitest.WantLine(t, update+" --site=shop-2 --allow lock-out", 0, "")
	})
	t.Run("an edited policy", func(t *testing.T) {
		const grant, limit, other = `key_prefix "a/" { policy = "read" } `, `key_prefix "a/secret/" { policy = "deny" } `, `key_prefix "b/" { policy = "read" } `
		put := func(rules string, flags ...string) clitest.Result {
			return clitest.Run(t, rules, append([]string{"acl", "policy", "put", "edited", "-"}, flags...)...)
		}
		put(other).WantResult(t, 0)
		put(grant).WantResult(t, 0) // no token has the policy yet
		clitest.TokenFrom(t, "acl", "token", "create", "--policy=edited")
		for _, test := range []struct {
			from, to string
			status   int
		}{
			{grant + limit, grant, 1},
			{grant + limit, grant + strings.Replace(limit, "secret", "secrets", 1), 1},
			{grant + `key_prefix "a/s" { policy = "deny" }`, grant + `key "a/s" { policy = "deny" }`, 1},
			{grant, other, 1},
			{grant, `acl = "write"`, 1},
			{`operator = "read"`, other, 1},
			{grant + limit, grant + limit + other, 0},
			{grant + limit, strings.Replace(grant, "read", "write", 1) + limit, 0},
			{grant + limit + other, other, 0},
			{grant, `key_prefix "a/public/" { policy = "read" }`, 0},
		} {
			put(test.from, "--allow=expose").WantResult(t, 0)
			if r := put(test.to); r.Status != test.status || strings.Contains(r.Err, "--allow expose") != (test.status == 1) {
				t.Errorf("%+v: %+v", test, r)
			}
		}
		clitest.Run(t, "", "acl", "token", "update", "anonymous", "--policy=edited").WantResult(t, 0)
		put(`key_prefix "a/public/" { policy = "read" } `+other).WantResult(t, 1, "without a token")
	})
	t.Run("another auth method's file", func(t *testing.T) {
		public, _, _ := ed25519.GenerateKey(nil)
		der, _ := x509.MarshalPKIXPublicKey(public)
		write := func(args, fields string) clitest.Result {
			config := fmt.Sprintf(`{"JWTValidationPubKeys": [%q], "JWTSupportedAlgs": ["EdDSA"], %s}`, pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: der}), fields)
			return clitest.Run(t, config, strings.Fields("acl auth-method "+args+" ci -")...)
		}
		write("create", `"BoundIssuer": "ci", "BoundAudiences": ["prod"]`).WantResult(t, 0)
		write("update", `"BoundAudiences": ["prod"]`).WantResult(t, 1, "BoundIssuer")
		write("update", `"BoundIssuer": "ci", "BoundAudiences": ["test"]`).WantResult(t, 1, "BoundAudiences")
		write("update", `"BoundIssuer": "ci", "BoundAudiences": ["prod", "new"]`).WantResult(t, 0)
		write("update --allow expose", `"BoundAudiences": ["test"]`).WantResult(t, 0)
	})
	t.Run("an unchanged mode", func(t *testing.T) {
		clitest.Run(t, "", "acl", "mode", "deny", "--yes").WantResult(t, 0)
		clitest.Run(t, "", "acl", "mode", "deny").WantResult(t, 0)
		clitest.Run(t, "", "acl", "mode", "off").WantResult(t, 1, "stricter")
	})
	t.Run("a backup that was encrypted", func(t *testing.T) {
		set := func(name string, flags ...string) clitest.Result {
			return clitest.Run(t, "", append([]string{"backup", "set", "--wait=0", "--to", filepath.Join(filepath.Dir(l.Config.DataDir), name)}, flags...)...)
		}
		off := func() { clitest.Run(t, "", "backup", "off", "--yes").WantResult(t, 0) }
		set("first", "--recipient", strings.TrimSpace(clitest.Run(t, "", "backup", "journal", "keygen", filepath.Join(t.TempDir(), "key")).Out)).WantResult(t, 0)
		off()
		off()
		set("second").WantResult(t, 1, "--allow weaken-backup")
		set("second", "--allow=weaken-backup").WantResult(t, 0)
		set("third").WantResult(t, 0)
		off()
		set("fourth").WantResult(t, 0)
		off()
	})
	t.Run("management without a token", func(t *testing.T) {
		doctorSays(t, "anonymous_management", false)
		clitest.Run(t, "", "acl", "token", "update", "anonymous", "--policy=global-management", "--allow=expose").WantResult(t, 0)
		doctorSays(t, "anonymous_management", true)
		clitest.Run(t, "", "acl", "token", "update", "anonymous", "--policy=", "--allow-empty").WantResult(t, 0)
	})
	t.Run("a backup in a data directory", func(t *testing.T) {
		link := filepath.Join(t.TempDir(), "link")
		if err := os.Symlink(l.Config.DataDir, link); err != nil {
			t.Fatal(err)
		}
		for _, args := range []string{"snapshot save", "backup set --to", "backup journal keygen", "backup journal --name=j --to"} {
			clitest.Run(t, "", append(strings.Fields(args), filepath.Join(link, "copy"))...).WantResult(t, 1, "inside the data directory")
		}
		clitest.Run(t, "", "backup", "set", "--to", filepath.Join(link, "copy"), "--allow=weaken-backup", "--wait=0").WantResult(t, 0)
		clitest.Eventually(t, "doctor reports the backup", func() bool { return strings.Contains(clitest.Run(t, "", "doctor", "--json").Out, "journal_failing") })
		clitest.Run(t, "", "backup", "off", "--yes").WantResult(t, 0)
	})
	t.Run("minutes for months", func(t *testing.T) {
		clitest.Run(t, "", "backup", "set", "--to", t.TempDir(), "--keep=6m").WantResult(t, 1, "not months")
	})
	t.Run("an old journal writer", func(t *testing.T) {
		c, err := client.New(client.Config{Addresses: []string{l.Config.HTTP}, Token: root})
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		if _, err := c.AckJournal(t.Context(), "old", command.JournalAck{Location: "/srv/journal"}); err != nil {
			t.Fatal(err)
		}
		doctorSays(t, "journal_writer_outdated", true)
	})
}

func TestTokenCreate_WarnsThatModeAllowIgnoresPrefixes(t *testing.T) {
	l := clitest.StartWithACL(t, "--bootstrap-expect=1", "--acl-default=allow")
	l.Request("GET", "/readyz", "")
	l.WaitMember()
	admin := clitest.TokenFrom(t, "acl", "bootstrap")
	clitest.WantOnStderr(t, 0, "outside its prefixes", "acl", "token", "create", "--read-prefix", "shop/", "--token", admin.SecretID)
}

func TestLogin_InTheEnvironmentIsNotSilentlyOverridden(t *testing.T) {
	clitest.StartInDirWithACLs(t, "a")
	t.Setenv("HOLDFAST_AUTH_METHOD", "k8s")
	clitest.WantLine(t, "kv delete a", 1, "both HOLDFAST_AUTH_METHOD and a token")
	clitest.WantNoWarning(t, "kv get a --token "+os.Getenv("CONSUL_HTTP_TOKEN"))
}

func TestBindingRule_NeedsASelectorIfAllOthersHaveOne(t *testing.T) {
	clitest.StartInDirWithACLs(t)
	config := fmt.Sprintf(`{"JWTValidationPubKeys": [%q], "JWTSupportedAlgs": ["ES256"], "BoundAudiences": ["a"], "ClaimMappings": {"sub": "sub"}}`,
		logintest.New("https://issuer.test").PublicKey())
	clitest.Run(t, config, "acl", "auth-method", "create", "m", "-")
	clitest.Run(t, `key_prefix "a/" {policy="write"}`, "acl", "policy", "put", "team", "-")
	const create = "acl binding-rule create --method=m --bind-type=policy --bind-name=team"
	clitest.SucceedLines(t, create+" --selector=value.sub==a")
	clitest.WantLine(t, create, 1, "has no selector")
}

func TestJoinTokenRevoke_ObjectsToAnotherClustersToken(t *testing.T) {
	clitest.StartInDirWithKeys(t, "a")
	token := "hfjoin_" + base64.RawURLEncoding.EncodeToString([]byte(`{"ca":"other","id":"x"}`)) + ".signature"
	clitest.WantLine(t, "operator join-token revoke "+token, 1, "does not use the join token's CA")
}

// The web UI shows this part of the plan.
func TestRestorePlan_NamesRevokedTokensOnlyToAdministrators(t *testing.T) {
	clitest.StartInDirWithACLs(t, "a")
	clitest.Run(t, `key_prefix "" {policy="read"}`, "acl", "policy", "put", "all", "-", "--allow=expose")
	reader, revoked := clitest.TokenFrom(t, "acl", "token", "create", "--policy=all"), clitest.TokenFrom(t, "acl", "token", "create", "--policy=all")
	clitest.SucceedLines(t, "snapshot save s.snap", "acl token delete --yes "+revoked.AccessorID)
	for token, want := range map[string]int{os.Getenv("CONSUL_HTTP_TOKEN"): 1, reader.SecretID: 0} {
		c, err := client.New(client.Config{Addresses: []string{os.Getenv("HOLDFAST_HTTP_ADDR")}, Token: token})
		if err != nil {
			t.Fatal(err)
		}
		file := clitest.ContentsOf("s.snap")
		plan, _, err := c.Undo(t.Context(), "", client.UndoOptions{Archive: io.NewSectionReader(bytes.NewReader(file), 0, int64(len(file))), DryRun: true})
		c.Close()
		if len(plan.Regained) != want {
			t.Errorf("got %q with error %v, want %d entries", plan.Regained, err, want)
		}
	}
}
