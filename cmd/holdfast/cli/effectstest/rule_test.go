package effectstest

import (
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
type ruleCase struct {
	name string
	// keys lists the keys that exist at the start, and files the files in the working directory.
	keys  string
	files map[string]string
	setup []string
	// mistake must fail with a message that contains cause, and change nothing.
	mistake, cause string
	// correct must succeed without a warning, and without a flag that overrides a safeguard.
	correct string
}

const denySecrets = `key_prefix "" { policy = "read" } key_prefix "hq/" { policy = "deny" }`

var ruleCases = []ruleCase{
	// Keys
	{
		name: "delete of a prefix", keys: "web/a web-shop/a",
		mistake: "kv delete --recurse --yes web", cause: "--allow mass-delete",
		correct: "kv delete --recurse web/",
	},
	{
		name: "move out of a deny rule", keys: "hq/pay/ann", files: map[string]string{"p.hcl": denySecrets},
		setup:   []string{"acl policy put p p.hcl", "acl token create --policy p"},
		mistake: "kv mv --recurse hq/pay/ config/pay/", cause: "--allow expose",
		correct: "kv mv --recurse hq/pay/ hq/salaries/",
	},
	{
		name: "copy to a public prefix", keys: "hq/price hq/salaries", files: map[string]string{"p.hcl": `key_prefix "public/" { policy = "read" }`},
		setup:   []string{"acl policy put p p.hcl", "acl token update anonymous --policy p"},
		mistake: "kv cp --recurse hq/ public/", cause: "--allow expose",
		correct: "kv cp hq/price public/price",
	},
	{
		name: "address of the cluster", keys: "a",
		mistake: `kv put a 2 --http-addr ""`, cause: "--http-addr is empty",
		correct: `kv put a 2 --reason ""`,
	},
	{
		name: "cluster secret as a value", files: map[string]string{"secret": strings.Repeat("A", 43) + "\n", "password": "hunter2\n"},
		mistake: "kv put a @secret", cause: "--allow expose",
		correct: "kv put a @password",
	},
	{
		name: "condition of a transaction", keys: "a",
		files:   map[string]string{"set": `[{"KV":{"Verb":"set","Key":"a","Index":1}}]`, "cas": `[{"KV":{"Verb":"cas","Key":"b","Index":0}}]`},
		mistake: "txn set", cause: "ignores its Index",
		correct: "txn cas",
	},
	{
		name: "two operations of a transaction",
		files: map[string]string{
			"one": `[{"KV":{"Verb":"set","Key":"a"},"kv":{"Verb":"set","Key":"b"}}]`,
			"two": `[{"KV":{"Verb":"set","Key":"a"}},{"KV":{"Verb":"set","Key":"b"}}]`,
		},
		mistake: "txn one", cause: "twice",
		correct: "txn two",
	},

	// Files
	{
		name: "prune of a prefix", keys: "web/a web/b web/c", files: map[string]string{"few/a": "1", "most/a": "1", "most/b": "1"},
		mistake: "kv sync --prune --yes --allow-empty few web/", cause: "--allow mass-delete",
		correct: "kv sync --prune most web/",
	},
	{
		name: "excluded files", files: map[string]string{"d/a": "1", "d/secrets/db": "1"},
		mistake: "kv sync d app/ --exclude d/secrets", cause: "patterns are relative",
		correct: "kv sync d app/ --exclude secrets --exclude none-yet",
	},
	{
		name: "pull over local files", keys: "app/a", files: map[string]string{"edited/a": "edit", "home/x": "1", "home/y": "1"},
		mistake: "kv pull --prune --yes app/ home", cause: "--allow mass-delete",
		correct: "kv pull --prune app/ edited",
	},
	{
		name: "empty layers", keys: "app/a",
		mistake: "kv render -o f.yaml ap/ overrides/", cause: "there are no keys",
		correct: "kv render -o f.yaml app/ overrides/",
	},
	{
		name: "render of the whole store", keys: "app/a",
		mistake: "kv render -o f.yaml /", cause: "selects every key",
		correct: "kv render -o f.yaml app/",
	},
	{
		name: "export of the whole store", keys: "app/a",
		mistake: "kv export -o f.json /", cause: "the prefix is empty",
		correct: "kv export -o f.json",
	},
	{
		name: "export over an earlier one", keys: "app/a web/a", setup: []string{"kv export app/ -o app.json", "kv export web/ -o web.json", "kv delete app/a"},
		mistake: "kv export app/ -o app.json --allow-empty", cause: "--allow mass-delete",
		correct: "kv export web/ -o web.json",
	},
	{
		name: "import to roll back", keys: "app/a", files: map[string]string{"cut": `{"key":"app/a","value":"MQ==","more_records":true}`},
		setup:   []string{"kv export app/ --format ndjson -o whole", "kv put app/a later"},
		mistake: "kv import cut", cause: "truncated",
		correct: "kv import whole",
	},
	{
		name: "import of an array", files: map[string]string{"cut": `[{"key":"a","value":""},`, "whole": `[{"key":"a","value":""}]`},
		mistake: "kv import cut", cause: "nothing was imported",
		correct: "kv import whole",
	},

	// Jobs
	{
		name: "repair from a nearly empty source", keys: "few/a most/a most/b most/c app/a app/b app/c app/d",
		mistake: "copy send few/ --to here/app/ --mode repair --yes", cause: "--allow mass-delete",
		correct: "copy send most/ --to here/app/ --mode repair",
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
		correct: "copy send app/ --to here/copy/ --except app/secret/ --except app/keys/ --except app/none-yet/",
	},
	{
		name: "empty prefix of a job", keys: "app/a other/a", setup: []string{"kv export -o all.json", "kv put app/a 2", "kv put other/a 2"},
		mistake: `copy send "" --file all.json --to here --mode overwrite`, cause: "the prefix is empty",
		correct: "copy send app/ --file all.json --to here/old/ --mode overwrite",
	},

	// ACLs
	{
		name: "prefix of a token", keys: "app/a app-billing/card",
		mistake: "acl token create --read-prefix app", cause: "does not end with a slash",
		correct: "acl token create --read-prefix app/",
	},
	{
		name: "key as the prefix of a token", keys: "app app-billing/card motd",
		mistake: "acl token create --read-prefix app", cause: "does not end with a slash",
		correct: "acl token create --read-prefix motd",
	},
	{
		name: "addresses of a token", setup: []string{"acl token create --read-prefix app/ --from 10.0.0.0/8"},
		mistake: `acl token update TOKEN --from ""`, cause: "--from is empty",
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
		correct: "snapshot restore s.snap --yes",
	},
	{
		name: "restore of a prefix", keys: "app/a apple/a", setup: []string{"snapshot save s.snap", "kv put app/a 2", "kv put apple/a 2"},
		mistake: "restore --from s.snap --prefix app --yes", cause: "also matches",
		correct: "restore --from s.snap --prefix app/ --yes",
	},
	{
		name: "undo of a prefix", keys: "app/a", setup: []string{"snapshot save s.snap", "kv put app/a 2"},
		mistake: `undo "" --from s.snap --force --yes`, cause: "the prefix is empty",
		correct: "undo app/ --from s.snap --force --yes",
	},
	{
		name: "key of a lock", setup: []string{"kv put --ttl 1h heartbeat 1"},
		mistake: "lock heartbeat -- true", cause: "both a lock and a TTL",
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
			clitest.WantNoWarning(t, expand(c.correct))
		})
	}
}

// prepare starts a node with ACLs and runs the setup. It returns the function that fills in the placeholders of a command line.
func (c ruleCase) prepare(t *testing.T) (expand func(string) string) {
	clitest.StartBootstrapped(t)
	t.Chdir(clitest.DirWith(t, c.files))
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
