package cli

import (
	"os"
	"path/filepath"
	"testing"
)

func TestTLSSecret_MakesTheOutputFilePrivate(t *testing.T) {
	f, err := os.Create(filepath.Join(t.TempDir(), "secret"))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if err := f.Chmod(0o644); err != nil {
		t.Fatal(err)
	}
	cmd := newTLSSecret()
	cmd.SetOut(f)
	if err := cmd.RunE(cmd, nil); err != nil {
		t.Fatal(err)
	}
	if info, _ := f.Stat(); info.Mode().Perm() != 0o600 {
		t.Errorf("mode is %v", info.Mode())
	}
}
