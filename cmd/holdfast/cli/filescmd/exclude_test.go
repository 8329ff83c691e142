package filescmd

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
	"github.com/holdfast-db/holdfast/command"
)

func TestExclude_CoversHiddenKeysButNoOthers(t *testing.T) {
	s, work := clitest.StartSite(t)
	t.Chdir(work)
	rules := `key_prefix "app/" { policy = "write" } key_prefix "app/secret" { policy = "deny" } key "app/tls/a.key" { policy = "deny" }`
	clitest.Run(t, rules, "acl", "policy", "put", "app", "-").WantResult(t, 0)
	flags := " --prune --exclude /secret --exclude *.key --token " + clitest.TokenFrom(t, "acl", "token", "create", "--policy", "app").SecretID
	entries{"v": "1"}.writeTo(t, "repo")
	clitest.SucceedLines(t, "kv sync repo app/"+flags)
	watch := clitest.StartProcess(t, strings.Fields("kv pull --watch app/ conf"+flags)...)
	for i, hidden := range []string{"app/secret/a", "app/secret/b/c", "app/tls/a.key"} {
		s.Put(hidden, "hidden")
		entries{"v": fmt.Sprint(i)}.writeTo(t, "repo")
		clitest.SucceedLines(t, "kv sync repo app/"+flags)
		awaitFile(t, "conf/v", fmt.Sprint(i))
	}
	s.AwaitReport("app/", s.Put("app/v", "reported"), "")
	s.Put("app/secrets", "hidden, and not excluded")
	clitest.WantLine(t, "kv sync repo app/"+flags, 1, "needs to read all keys")
	s.Put("app/v", "next")
	watch.WantExit(1, "needs to read all keys")
}

func TestKVSync_CASIgnoresAnyNumberOfExcludedKeys(t *testing.T) {
	s, work := clitest.StartSite(t)
	beat := func(generation int) {
		d := client.DeployRequest{}
		for i := range 2 * command.MaxDeployIgnored {
			d.Keys = append(d.Keys, client.DeployKey{Key: fmt.Sprint(i, ".beat"), Value: []byte{1}, Delete: generation > 0 && i%2 == 0})
			if d.Keys[i].Delete {
				d.Keys[i].Value = nil
			}
		}
		_, err := s.Client.Deploy(client.AllowEffects(t.Context(), command.EffectMassDelete), "app/", d)
		must(t, err)
	}
	entries{"v": "1"}.writeTo(t, work)
	beat(0)
	sync := fmt.Sprint("kv sync --prune --exclude *.beat ", work, " app/ --cas ", s.Put("app/v", "0"))
	beat(1)
	clitest.SucceedLines(t, sync)
	clitest.WantLine(t, sync, 1, "have changed")
}

func TestKVPull_TakesNoExcludedKeyForANewVersion(t *testing.T) {
	s, work := clitest.StartSite(t)
	index := s.Put("app/v", "1")
	pull := pullWithHooks(work, "--watch", "--exclude=*.beat")
	check := slices.IndexFunc(pull, func(arg string) bool { return strings.HasPrefix(arg, "--check") })
	pull[check] = `--check=echo >>"$WORK/checks"`
	runUntilCleanup(t, pull...)
	s.AwaitReport("app/", index, "")
	s.AwaitReport("app/", s.Put("app/v", "reload"), "--reload failed")
	s.AwaitReport("app/", s.Put("app/a.beat", "1"), "--reload failed")
	s.AwaitReport("app/", s.Put("app/v", "2"), "")
	s.AwaitReport("app/", s.Put("app/a.beat", "2"), "")
	wantFile(t, work+"/loaded", "1,reload,1,2,")
	wantFile(t, work+"/checks", "\n\n\n")
	if _, err := os.Stat(work + "/conf/a.beat"); err == nil {
		t.Error("the excluded key has a file")
	}
}
