package keyfile_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/holdfast-db/holdfast/feature/copying/remotecopy/foreign"
	"github.com/holdfast-db/holdfast/feature/delivery/keyfile"
)

// A repair deletes the keys that the file lacks, so a blank file must not count as an empty store.
func TestReadKeys_RejectsBlankFile(t *testing.T) {
	for text, refused := range map[string]bool{"": true, "\n": true, "\xef\xbb\xbf": true, "\xff\xfe\r\x00\n\x00": true, "[]\n": false} {
		f, err := os.Create(filepath.Join(t.TempDir(), "export"))
		if err == nil {
			_, err = f.WriteString(text)
		}
		if err != nil {
			t.Fatal(err)
		}
		if _, err := keyfile.ReadKeys(f, foreign.Names{}, nil); (err != nil) != refused {
			t.Errorf("%q: %v", text, err)
		}
		_ = f.Close()
	}
}
