package effectstest

import (
	"cmp"
	"encoding/json"
	"io/fs"
	"maps"
	"os"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

// ruleCase pairs a mistake with the correct command that is most like it. In a command line, "" is an empty
// argument, TOKEN is the accessor of the token that the setup created last, and ADMIN that of the management token.
// In a file, SECRET is that token's secret.
type ruleCase struct {
	name string
	// keys lists the keys that exist at the start, and files the files in the working directory.
	keys  string
	files map[string]string
	setup []string
	// mistake must fail with a message that contains cause, and change nothing.
	mistake, cause string
	// remedy follows the advice in cause, and must succeed. If it is empty, the message must end with a command line to run.
	remedy string
	// done, unless it is empty, is a command line and a part of its output, separated by " => ". It shows that the remedy has done the job.
	done string
	// correct must succeed without a warning, and without a flag that overrides a safeguard.
	correct string
}

const denySecrets = `key_prefix "" { policy = "read" } key_prefix "hq/" { policy = "deny" }`

var ruleCases = []ruleCase{
	// Keys
	{
		name: "delete of a prefix", keys: "web/a web-shop/a",
		mistake: "kv delete --recurse --yes web", cause: "--allow mass-delete",
		done:    "kv list --json => []",
		correct: "kv delete --recurse web/",
	},
	{
		name: "move out of a deny rule", keys: "hq/pay/ann", files: map[string]string{"p.hcl": denySecrets},
		setup:   []string{"acl policy put p p.hcl", "acl token create --policy p"},
		mistake: "kv mv --recurse hq/pay/ config/pay/", cause: "--allow expose",
		done:    "kv get config/pay/ann => hq/pay/ann",
		correct: "kv mv --recurse hq/pay/ hq/salaries/",
	},
	{
		name: "copy to a public prefix", keys: "hq/price hq/salaries", files: map[string]string{"p.hcl": `key_prefix "public/" { policy = "read" }`},
		setup:   []string{"acl policy put p p.hcl", "acl token update anonymous --policy p"},
		mistake: "kv cp --recurse hq/ public/", cause: "--allow expose",
		done:    "kv get public/price => hq/price",
		correct: "kv cp hq/price public/price",
	},
	{
		name: "address of the cluster", keys: "a",
		mistake: `kv put a 2 --http-addr ""`, cause: "remove the flag",
		remedy: "kv put a 2", done: "kv get a => 2",
		correct: `kv put a 2 --reason ""`,
	},
	{
		name: "own token as a value", files: map[string]string{"token": "SECRET\n", "uuid": "0d1f3c52-9a7e-4b86-8f10-5c2e7d94a6b3\n"},
		mistake: "kv put a @token", cause: "own token",
		done:    "kv list => a",
		correct: "kv put a @uuid",
	},
	{
		name: "delete of dated keys", keys: "runs/2026 runs/2026-12-01 runs/2026-12-02",
		mistake: "kv delete --recurse runs/2026", cause: "runs/2026-12-01",
		correct: "kv delete --recurse runs/2026-12-",
	},
	{
		name: "move of a prefix", keys: "web/a web-shop/a log-1 log-2",
		mistake: "kv mv --recurse web old/web", cause: "web-shop/a",
		done:    "kv list old/ => old/web-shop/a",
		correct: "kv mv --recurse log- old/log-",
	},
	{
		name: "condition of a transaction", keys: "a",
		files:   map[string]string{"set": `[{"KV":{"Verb":"set","Key":"a","Index":1}}]`, "cas": `[{"KV":{"Verb":"cas","Key":"b","Index":0}}]`},
		mistake: "txn set", cause: "use cas",
		remedy: "txn cas", done: "kv list => b",
		correct: "txn cas",
	},
	{
		name: "two operations of a transaction",
		files: map[string]string{
			"one": `[{"KV":{"Verb":"set","Key":"a"},"kv":{"Verb":"set","Key":"b"}}]`,
			"two": `[{"KV":{"Verb":"set","Key":"a"}},{"KV":{"Verb":"set","Key":"b"}}]`,
		},
		mistake: "txn one", cause: "twice",
		remedy: "txn two", done: "kv list => b",
		correct: "txn two",
	},

	// Files
	{
		name: "prune of a prefix", keys: "web/a web/b web/c", files: map[string]string{"few/a": "1", "most/a": "1", "most/b": "1"},
		mistake: "kv sync --prune --yes --allow-empty few web/", cause: "--allow mass-delete",
		done:    "kv get web/a => 1",
		correct: "kv sync --prune most web/",
	},
	{
		name: "prune from the parent directory", keys: "web/a web/1.js web/1.css", files: map[string]string{"repo/web/a": "1", "repo/web/2.js": "2", "repo/web/2.css": "2"},
		mistake: "kv sync --prune repo web/", cause: "all of them are deleted",
		done:    "kv list web/ => web/web/a",
		correct: "kv sync --prune repo/web web/",
	},
	{
		name: "prune of a document", setup: []string{"kv load full.yaml fw/"},
		files:   map[string]string{"full.yaml": "a: 1\nb: 2\nblocked: [a, b, c, d, e, f]", "cut.yaml": "a: 1", "short.yaml": "a: 1\nb: 2\nblocked: [a]"},
		mistake: "kv load --prune cut.yaml fw/", cause: "--allow mass-delete",
		correct: "kv load --prune short.yaml fw/",
	},
	{
		name: "stray file with the token", files: map[string]string{"c/admin.env": "export HOLDFAST_TOKEN=SECRET\n", "d/key": strings.Repeat("A", 43) + "\n"},
		mistake: "kv sync c app/", cause: "own token",
		correct: "kv sync d app/",
	},
	{
		name: "excluded files", files: map[string]string{"d/a": "1", "d/secrets/db": "1"},
		mistake: "kv sync d app/ --exclude d/secrets", cause: `write "/secrets"`,
		remedy: "kv sync d app/ --exclude /secrets", done: "kv list app/ => app/a",
		correct: "kv sync d app/ --exclude secrets --exclude none-yet",
	},
	{
		name: "pull over local files", keys: "app/a", files: map[string]string{"edited/a": "edit", "home/x": "1", "home/y": "1"},
		mistake: "kv pull --prune --yes app/ home", cause: "--allow mass-delete",
		correct: "kv pull --prune app/ edited",
	},
	{
		name: "empty layers", keys: "app/a",
		mistake: "kv render -o f.yaml ap/ overrides/", cause: "add --allow-empty",
		remedy:  "kv render -o f.yaml ap/ overrides/ --allow-empty",
		correct: "kv render -o f.yaml app/ overrides/",
	},
	{
		name: "render of the whole store", keys: "app/a",
		mistake: "kv render -o f.yaml /", cause: "add --all",
		remedy:  "kv render -o f.yaml / --all",
		correct: "kv render -o f.yaml app/",
	},
	{
		name: "export of the whole store", keys: "app/a",
		mistake: "kv export -o f.json /", cause: "confirm with --all",
		remedy:  "kv export -o f.json / --all",
		correct: "kv export -o f.json",
	},
	{
		name: "import of a part of an export", files: map[string]string{
			"cut":      `{"key":"app/a","value":"MQ==","origin":{"cluster":"0d1f3c52","prefix":""},"more_records":true}`,
			"selected": `{"key":"app/b","value":"MQ==","more_records":true}`,
		},
		mistake: "kv import cut", cause: "truncated",
		done:    "kv get app/a => 1",
		correct: "kv import selected",
	},
	{
		name: "import of an array", files: map[string]string{"cut": `[{"key":"a","value":""},`, "whole": `[{"key":"a","value":""}]`},
		mistake: "kv import cut", cause: "correct it",
		remedy: "kv import whole", done: "kv list => a",
		correct: "kv import whole",
	},

	// Jobs
	{
		name: "repair from another source", keys: "other/x cleaned/a app/a app/b app/c app/d",
		mistake: "copy send other/ --to here/app/ --mode repair --yes", cause: "--allow mass-delete",
		correct: "copy send cleaned/ --to here/app/ --mode repair",
	},
	{
		name: "repair from an old export", keys: "app/a",
		setup:   []string{"kv export app/ -o old.json", "kv put app/b 1", "kv put app/c 1", "kv export app/ -o new.json", "kv put app/d 1"},
		mistake: "copy compare old.json here --prefix app/ --repair a-to-b", cause: "--allow mass-delete",
		correct: "copy compare new.json here --prefix app/ --repair a-to-b",
	},
	{
		name: "repair of a prefix without a slash", keys: "new/a app/a app-billing/a new-1 run-1 run-2",
		mistake: "copy send new --to here/app --mode repair", cause: "app-billing/a",
		correct: "copy send new- --to here/run- --mode repair",
	},
	{
		name: "earlier name of a command", keys: "hq/pay/ann", files: map[string]string{"p.hcl": denySecrets},
		setup:   []string{"acl policy put p p.hcl", "acl token create --policy p"},
		mistake: "copy send hq/pay/ --to here/config/", cause: "--allow expose",
		correct: "copy send hq/pay/ --to here/hq/copy/",
	},
	{
		name: "excluded prefix that matches nothing", keys: "app/a app/secret/a app/keys/a",
		mistake: "copy send app/ --to here/copy/ --except app/secret/,app/keys/", cause: "repeat --except",
		remedy: "copy send app/ --to here/copy/ --except app/secret/ --except app/keys/", done: "kv list copy/ => copy/a",
		correct: "copy send app/ --to here/copy/ --except app/secret/ --except app/keys/ --except app/none-yet/",
	},
	{
		name: "empty prefix of a job", keys: "app/a other/a", setup: []string{"kv export -o all.json", "kv put app/a 2", "kv put other/a 2"},
		mistake: `copy send "" --file all.json --to here --mode overwrite`, cause: "confirm with --all",
		remedy: `copy send "" --file all.json --to here --mode overwrite --all`, done: "kv get other/a => other/a",
		correct: "copy send app/ --file all.json --to here/old/ --mode overwrite",
	},

	// ACLs
	{
		name: "prefix in a policy", keys: "app/a app-billing/card",
		files:   map[string]string{"app.hcl": `key_prefix "app" { policy = "read" }`, "lock.hcl": `key_prefix "locks/nightly" { policy = "write" }`},
		mistake: "acl policy put p app.hcl", cause: "app-billing/card",
		done:    "acl policy read p => app",
		correct: "acl policy put p lock.hcl",
	},
	{
		name: "addresses of a token", setup: []string{"acl token create --read-prefix app/ --from 10.0.0.0/8"},
		mistake: `acl token update TOKEN --from ""`, cause: "confirm with --allow-empty",
		remedy:  `acl token update TOKEN --from "" --allow-empty`,
		correct: "acl token update TOKEN --from 10.1.0.0/16",
	},
	{
		name: "sites of a token", setup: []string{"sites label east a=b", "acl token create --read-prefix app/"},
		mistake: "acl token update ADMIN --site east", cause: "--allow lock-out",
		correct: "acl token update TOKEN --site east",
	},
	{
		name: "last management token", setup: []string{"acl token create --read-prefix app/"},
		mistake: "acl token delete ADMIN --yes", cause: "--allow lock-out",
		correct: "acl token delete TOKEN",
	},
	{
		name: "policy in use", files: map[string]string{"p.hcl": denySecrets},
		setup:   []string{"acl policy put used p.hcl", "acl policy put unused p.hcl", "acl token create --policy used"},
		mistake: "acl policy delete used --yes", cause: "--allow lock-out",
		correct: "acl policy delete unused",
	},

	// Backups, restores and locks
	{
		name: "full restore", keys: "app/a", setup: []string{"snapshot save s.snap", "kv put app/a 2"},
		mistake: "snapshot restore s.snap", cause: "--yes",
		remedy: "snapshot restore s.snap --yes", done: "kv get app/a => app/a",
		correct: "snapshot restore s.snap --yes",
	},
	{
		name: "restore of a prefix", keys: "app/a apple/a", setup: []string{"snapshot save s.snap", "kv put app/a 2", "kv put apple/a 2"},
		mistake: "restore --from s.snap --prefix app --yes", cause: "add --all",
		remedy: "restore --from s.snap --prefix app --yes --all", done: "kv get apple/a => apple/a",
		correct: "restore --from s.snap --prefix app/ --yes",
	},
	{
		name: "undo of a prefix", keys: "app/a", setup: []string{"snapshot save s.snap", "kv put app/a 2"},
		mistake: `undo "" --from s.snap --force --yes`, cause: "add --all",
		remedy: `undo "" --from s.snap --force --yes --all`, done: "kv get app/a => app/a",
		correct: "undo app/ --from s.snap --force --yes",
	},
	{
		name: "key of a lock", setup: []string{"kv put --ttl 1h heartbeat 1"},
		mistake: "lock heartbeat -- true", cause: "both a lock and a TTL",
		remedy:  "lock --lock-delay 0s job -- true",
		correct: "lock --lock-delay 0s job -- true",
	},
	{
		name: "login of every repository", files: map[string]string{"p.hcl": denySecrets, "github.json": `{"BoundAudiences": ["holdfast"],
			"BoundIssuer": "https://token.actions.githubusercontent.com", "JWKSURL": "https://127.0.0.1:1/", "ClaimMappings": {"repository": "repository"}}`},
		setup:   []string{"acl policy put p p.hcl", "acl auth-method create github github.json"},
		mistake: "acl binding-rule create --method github --bind-type policy --bind-name p", cause: "--allow expose",
		correct: `acl binding-rule create --method github --bind-type policy --bind-name p --selector value.repository=="acme/app"`,
	},

	// Sites
	{
		name: "removal of a policy", setup: []string{"sites label east,shop-1 a=b", "sites set east --read-only", "sites set shop-1 --prefix config/"},
		mistake: "sites unset shop-1", cause: "--allow expose",
		correct: "sites unset east",
	},
	{
		name: "keys of a site", keys: "config/a menu/a hq/pay", setup: []string{"sites label shop-1 a=b", "sites set shop-* --prefix config/"},
		mistake: "sites set shop-* --replace --read-only", cause: "--allow expose",
		correct: "sites set shop-* --prefix config/ --prefix menu/",
	},
	{
		name: "prefix of a site", keys: "config/a config-hq/pay", setup: []string{"sites set * --no-keys"},
		mistake: "sites set shop-* --prefix config", cause: "config-hq/pay",
		correct: "sites set shop-* --prefix config/ --prefix motd",
	},
	{
		name: "label of a site", setup: []string{
			"sites set * --no-keys", "sites set shop-* --prefix config/", "sites set ring=canary --prefix config/ --prefix canary/",
		},
		mistake: "sites label shpo-1 ring=canary", cause: "--allow expose",
		correct: "sites label shop-1 ring=canary",
	},
	{
		name: "keys of sites that have not joined", setup: []string{"sites set shop-* --prefix config/"},
		mistake: "sites unset shop-*", cause: "--allow expose",
		correct: "sites set shop-* --prefix config/ --prefix shops/{site}/",
	},
}

// TestCommands_AreRefusedOnlyForHarmThatTheyDoNotState keeps both sides of the rule for safeguards. Add a case with each new safeguard.
func TestCommands_AreRefusedOnlyForHarmThatTheyDoNotState(t *testing.T) {
	long.Skip(t)
	for _, c := range ruleCases {
		t.Run(c.name, func(t *testing.T) {
			expand := c.prepare(t)
			before := stateOf(t)
			clitest.WantLine(t, expand(c.mistake), 1, c.cause)
			if after := stateOf(t); !maps.Equal(before, after) {
				t.Errorf("%s has changed\n%q\nto\n%q", c.mistake, before, after)
			}
			wantSameInDryRun(t, expand(c.mistake), 1)
			wantSameInDryRun(t, expand(c.correct), 0)
			clitest.WantNoWarning(t, withFlag(expand(c.correct), "--yes"))
		})
		t.Run(c.name+", remedy", func(t *testing.T) {
			expand := c.prepare(t)
			refusal := clitest.WantLine(t, expand(c.mistake), 1, c.cause)
			_, printed, _ := strings.Cut(refusal.Err, "run: holdfast ")
			remedy := cmp.Or(expand(c.remedy), strings.NewReplacer(`''`, `""`, `'`, "").Replace(printed))
			if remedy == "" {
				t.Fatalf("%q has no command line", refusal.Err)
			}
			clitest.WantLine(t, remedy, 0, "")
			if line, want, ok := strings.Cut(c.done, " => "); ok {
				clitest.WantLine(t, line, 0, want)
			}
		})
	}
	t.Run("a month of ordinary commands", testOrdinaryMonth)
}

// withFlag adds a flag to a command line, before the command that it runs, if any.
func withFlag(line, flag string) string {
	if strings.Contains(line, " -- ") {
		return strings.Replace(line, " -- ", " "+flag+" -- ", 1)
	}
	return line + " " + flag
}

// wantSameInDryRun checks that the dry run of a command, if it has one, exits with the given status and changes nothing.
func wantSameInDryRun(t *testing.T, line string, status int) {
	t.Helper()
	asksForYes := line == "snapshot restore s.snap" // A dry run asks nothing.
	if !strings.Contains(clitest.WantLine(t, withFlag(line, "--help"), 0, "").Out, "  --dry-run  ") || asksForYes {
		return
	}
	before := stateOf(t)
	clitest.WantLine(t, withFlag(line, "--dry-run"), status, "")
	if after := stateOf(t); !maps.Equal(before, after) {
		t.Errorf("the dry run of %s has changed\n%q\nto\n%q", line, before, after)
	}
}

// prepare starts a node with ACLs and runs the setup. It returns the function that fills in the placeholders of a command line.
func (c ruleCase) prepare(t *testing.T) (expand func(string) string) {
	_, secret := clitest.StartBootstrapped(t)
	files := maps.Clone(c.files)
	for name, text := range files {
		files[name] = strings.ReplaceAll(text, "SECRET", secret)
	}
	t.Chdir(clitest.DirWith(t, files))
	for key := range strings.FieldsSeq(c.keys) {
		clitest.Succeed(t, "kv", "put", key, key)
	}
	var token string
	for _, line := range c.setup {
		if strings.HasPrefix(line, "acl token create") {
			token = clitest.TokenFrom(t, strings.Fields(line)...).AccessorID
		} else {
			clitest.SucceedLines(t, line)
		}
	}
	return strings.NewReplacer("TOKEN", token, "ADMIN", clitest.TokenFrom(t, "acl", "token", "read", "self").AccessorID).Replace
}

// stateOf returns the keys, rules and local files that a command can change.
func stateOf(t *testing.T) map[string]string {
	state := map[string]string{}
	for _, line := range []string{"kv export --consistent --allow-empty", "acl policy list", "sites policies", "copy mirrors"} {
		state[line] = clitest.SucceedLines(t, line)
	}
	for _, token := range tokensOf(t) {
		state[token.AccessorID] = strings.Join(append(token.Sites, token.Addresses...), ",")
	}
	if err := fs.WalkDir(os.DirFS("."), ".", func(path string, entry fs.DirEntry, err error) error {
		if err == nil && entry.Type().IsRegular() {
			var contents []byte
			contents, err = os.ReadFile(path)
			state[path] = string(contents)
		}
		return err
	}); err != nil {
		t.Fatal(err)
	}
	return state
}

func tokensOf(t *testing.T) (tokens []client.Token) {
	if err := json.Unmarshal([]byte(clitest.SucceedLines(t, "acl token list --json")), &tokens); err != nil {
		t.Fatal(err)
	}
	return tokens
}
