package cli

import (
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestKVListings_MakeARedirectedFileWithValuesPrivate(t *testing.T) {
	startNodeWithKeys(t, newSingleNode(t), "a/k")
	for line, want := range map[string]os.FileMode{"kv get --recurse a/": 0o600, "kv list --long --json a/": 0o600, "kv list a/": 0o644} {
		f, err := os.Create(filepath.Join(t.TempDir(), "out"))
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close()
		_ = f.Chmod(0o644)
		status := execute(t.Context(), strings.Fields(line), strings.NewReader(""), f, io.Discard, nil)
		if info, _ := f.Stat(); status != 0 || info.Mode().Perm() != want {
			t.Errorf("%s: status %d, mode %v", line, status, info.Mode())
		}
	}
}
