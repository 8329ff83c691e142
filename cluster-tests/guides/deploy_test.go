package guides

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/cluster-tests/harness"
)

// TestDeployFromGit runs that section of the guide in a repository whose previous commit is deployed.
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
	c := harness.StartCluster(t, harness.Voters[:1])
	prelude := fmt.Sprintf(`export HOLDFAST_HTTP_ADDR=%s
cd %q && git init -q . && git config user.name test && git config user.email test@example.com
mkdir config && echo red > config/colour && echo 1 > config/size && git add config && git commit -qm red
holdfast kv sync config app/
echo blue > config/colour && git commit -qam blue
`, c.Nodes[0].HTTP, t.TempDir())
	followPage(t, path, prelude, map[string]string{}, "bash", "git", "awk")
}
