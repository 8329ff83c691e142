package guides

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/cluster-tests/harness"
	"github.com/holdfast-db/holdfast/command"
)

// TestDeployFromGit runs that section of the guide in a repository whose previous commit is deployed, with two shops.
func TestDeployFromGit(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile("../../docs/use/config-files.md")
	if err != nil {
		t.Fatal(err)
	}
	_, section, _ := strings.Cut(string(page), "\n## Deploy from Git\n")
	section, _, _ = strings.Cut(section, "\n## ")
	path := filepath.Join(t.TempDir(), "deploy-from-git.md")
	if err := os.WriteFile(path, []byte(section), 0o600); err != nil {
		t.Fatal(err)
	}
	c := harness.StartCluster(t, []harness.Spec{
		harness.Voters[0],
		{Name: "s1", Site: "shop-1", Role: command.RoleLearner},
		{Name: "s2", Site: "shop-2", Role: command.RoleLearner},
	})
	shops := t.TempDir()
	prelude := fmt.Sprintf(`export HOLDFAST_HTTP_ADDR=%s
cd %q && git init -q . && git config user.name test && git config user.email test@example.com
mkdir config && echo red > config/colour && echo 1 > config/size && git add config && git commit -qm red
holdfast kv sync config app/
echo blue > config/colour && git commit -qam blue
trap 'kill $(jobs -p); wait' EXIT
`, c.Nodes[0].HTTP, t.TempDir())
	for _, n := range c.Learners() {
		const watch = "holdfast kv pull --watch --http-addr %[1]s --state-dir %[2]s/state shops/%[3]s/app/ %[2]s/%[3]s > /dev/null &\n"
		prelude += fmt.Sprintf(watch, n.HTTP, shops, n.Site)
	}
	followPage(t, path, prelude, map[string]string{}, "bash", "git", "awk")

	for name, want := range map[string]string{"shop-1/colour": "green\n", "shop-2/colour": "red\n", "shop-1/size": "1\n"} {
		if got, err := os.ReadFile(filepath.Join(shops, name)); string(got) != want {
			t.Errorf("%s holds %q (%v), want %q", name, got, err, want)
		}
	}
}
