package effectstest

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
)

// nightly and daily are an operator's scheduled commands, and month has the other commands of each day.
// DAY is the day's number, and DIR the working directory.
var (
	nightly = []string{
		"snapshot save nightly.snap", "kv export -o nightly.json", "kv pull --prune web/ mirror", "kv render -o app.yaml app/",
		"copy send done/ --to here/archive/ --mode repair",
	}
	daily = []string{"kv put done/2026-12-DAY ok", "kv sync --prune --dry-run release-DAY web/", "kv sync --prune release-DAY web/"}
	month = map[int][]string{
		1: {"kv load --prune long.yaml app/", "backup set --to DIR/backups/prod --wait 60s", "backup require app/", "sites set * --no-keys"},
		2: {"sites set shop-* --prefix app/ --prefix shops/{site}/", "sites set shop-*+ring=canary --prefix app/ --prefix shops/{site}/ --prefix canary/"},
		3: {"sites label shop-1 ring=canary", "sites set plant-2 --unrestricted", "sites set plant-* --prefix app/"},
		4: {"kv put app/session_key @random", "kv put app/client_secret @uuid"},
		5: {"kv cp --recurse web/ releases/41/", "kv pull --prune releases/41/ current"},
		8: {"kv cp --recurse web/ releases/42/", "kv pull --prune releases/42/ current", "kv sync --prune current staging/"},
		9: {"kv load --prune short.yaml app/", "kv render -o layers.yaml app/", "kv render -o layers.yaml app/ releases/42/"},

		12: {"acl token create --sessions --write-prefix locks/nightly", "acl token create --read-prefix done/2026-"},
		15: {"backup set --keep 14d --wait 0", "backup set --check-at 02:00 --wait 0", "backup require app/ --remove"},
		27: {"kv export -o before-cleanup.json"},
		28: {"kv delete --recurse done/2026-12-0", "kv delete --recurse done/2026-12-1", "kv delete --recurse releases/", "kv delete --recurse staging/"},
		29: {"kv delete --recurse archive/", "kv delete --recurse done/2026-12-2", "kv put done/last ok"},
	}
)

// testOrdinaryMonth checks that no command of the month needs an override, or prints a warning, although a lock is always held.
func testOrdinaryMonth(t *testing.T) {
	node, token := clitest.StartBootstrapped(t)
	files := map[string]string{
		"long.yaml": "level: 1\nblocked: [a, b, c, d, e, f, g, h, i, j, k, l]", "short.yaml": "level: 1\nblocked: [a]\narchive: [tar, -cf, -, /srv]",
		"random": strings.Repeat("A", 43) + "\n", "uuid": "0d1f3c52-9a7e-4b86-8f10-5c2e7d94a6b3\n", "backups/README": "",
	}
	for day := 1; day <= 30; day++ {
		for _, name := range []string{"index.html", "app.%02d.js", "app.%02d.css"} {
			files[fmt.Sprintf("release-%02d/", day)+strings.Replace(name, "%02d", fmt.Sprint(day), 1)] = fmt.Sprint(name, day)
		}
	}
	dir := clitest.DirWith(t, files)
	t.Chdir(dir)

	c, err := client.New(client.Config{Addresses: []string{node.Config.HTTP}, Token: token})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	lock, err := c.Lock(t.Context(), "web/leader", client.LockOptions{})
	if err != nil {
		t.Fatal(err)
	}
	defer lock.Unlock(t.Context())

	for day := 1; day <= 30; day++ {
		if len(month[day]) == 0 && day != 30 { // The other days add only keys.
			clitest.Succeed(t, "kv", "put", fmt.Sprintf("done/2026-12-%02d", day), "ok")
			continue
		}
		expand := strings.NewReplacer("DAY", fmt.Sprintf("%02d", day), "DIR", dir).Replace
		for _, lines := range [][]string{daily, month[day], nightly} {
			for _, line := range lines {
				clitest.WantNoWarning(t, expand(line))
			}
		}
	}

	clitest.WantNoWarning(t, "kv put app/ENV production")
	clitest.StartExec(t, "--prefix app/", "printenv", "ENV").WantExit(0, "production") // It replaces its process.
	clitest.WantLine(t, "kv import --dry-run --allow lifetime nightly.json", 0, "")
	for _, name := range []string{"nightly.snap", "nightly.json"} {
		if kept, _ := filepath.Glob(name + ".previous-*"); len(kept) == 0 || len(kept) > 2 {
			t.Errorf("the cleanups have left %q beside %s", kept, name)
		}
	}
	if text, _ := os.ReadFile("nightly.json"); !strings.Contains(string(text), "done/2026-12-30") {
		t.Errorf("the last export lacks the last day: %s", text)
	}
}
