package origin_test

import (
	"os"
	"testing"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
)

// A copy has no attributes, like the output of an earlier release, or any file on some file systems.
func TestOrigin_UpdatesOutputWithoutAttributes(t *testing.T) {
	clitest.StartInDirWithKeys(t, "app/a app/db/gone app/same")
	lines := []string{"kv pull app/ d", "kv render app/ -o f.yaml", "kv render app/ -o f.json", "kv render app/ -o f.env"}
	clitest.SucceedLines(t, lines...)
	clitest.SucceedLines(t, "kv put app/a 2", "kv delete app/db/gone")
	original, _ := os.Getwd()
	t.Chdir(t.TempDir())
	if err := os.CopyFS(".", os.DirFS(original)); err != nil {
		t.Fatal(err)
	}
	clitest.WantNoWarning(t, lines...)
}
