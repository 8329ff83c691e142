package nofollow

import (
	"errors"
	"os"
	"syscall"
	"testing"
)

func TestWriteFile_ExplainsALink(t *testing.T) {
	t.Chdir(t.TempDir())
	if err := errors.Join(WriteFile("file", nil, 0o600), os.Symlink("file", "link")); err != nil {
		t.Fatal(err)
	}
	err := WriteFile("link", nil, 0o600)
	if _, explained := errors.AsType[linkError](err); !explained || !errors.Is(err, syscall.ELOOP) {
		t.Errorf("got %v", err)
	}
}
