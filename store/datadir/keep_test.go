package datadir

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/holdfast-db/holdfast/store/internal/storetest"
)

func TestKeepReplica_KeepsTheFirstAndTheLatestFile(t *testing.T) {
	for _, mayChange := range []bool{false, true} {
		dir := t.TempDir()
		path := filepath.Join(dir, StateFile)
		for _, n := range []string{"1", "2", "3"} {
			storetest.Write(t, path, []byte(n))
			if err := KeepReplica(path, AsidePrefix+n+KeptSuffix, mayChange); err != nil {
				t.Fatal(err)
			}
			if mayChange {
				storetest.Write(t, path, []byte("changed"))
			}
			if err := removeContents(dir); err != nil {
				t.Fatal(err)
			}
		}
		got := ""
		kept, _ := filepath.Glob(filepath.Join(dir, "*"))
		for _, path := range kept {
			b, _ := os.ReadFile(path)
			got += string(b)
			if info, err := os.Stat(path); err != nil || info.Mode() != FileMode {
				t.Errorf("%s is not private: %v", path, err)
			}
		}
		if got != "13" {
			t.Errorf("%q contain %q", kept, got)
		}
	}
}
