package agentcmd

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/holdfast-db/holdfast/store/datadir"
)

func TestReadConfig_UsesDefaultDataDirOnlyWithoutASetting(t *testing.T) {
	image, own := t.TempDir(), t.TempDir()
	t.Setenv("HOLDFAST_DEFAULT_DATA_DIR", image)
	file := filepath.Join(t.TempDir(), "holdfast.yaml")
	if err := os.WriteFile(file, []byte("data-dir: "+own), 0o600); err != nil {
		t.Fatal(err)
	}
	dataDir := func(args ...string) (string, error) {
		cfg, _, err := ReadConfig(t.Context(), append([]string{"agent", "--node=n1", "--site=home", "--home", "--bootstrap-expect=1"}, args...))
		return cfg.DataDir, err
	}
	want := func(dir string, args ...string) {
		t.Helper()
		if got, err := dataDir(args...); got != dir || err != nil {
			t.Errorf("%v: got %q, %v; want %q", args, got, err, dir)
		}
	}
	create := func(dir string) {
		d, err := datadir.Open(dir, datadir.NewIdentity("n1", "home"), nil)
		if err != nil {
			t.Fatal(err)
		}
		d.Close()
	}
	want(image)
	want(own, "--config", file)

	// An older image ignored the file's data-dir, and left the node's data in the default directory.
	create(image)
	want(image, "--config", file)
	want(own, "--config", file, "--data-dir", own)
	want(own, "--data-dir", own)
	create(own)
	want(own, "--config", file)
}
