package journal

import (
	"errors"
	"io/fs"
	"os"
	"runtime"
	"testing"

	"golang.org/x/sys/unix"
)

func TestDir_DeniesAccessUnlessAnotherUserCouldContinue(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("this test runs only as root")
	}
	files, _ := os.ReadDir("testdata/format-1")
	base := files[0].Name()
	t.Chdir(t.TempDir())
	runtime.LockOSThread() // setfsuid affects one thread
	defer runtime.UnlockOSThread()
	for _, c := range []struct {
		dir, file fs.FileMode
		denied    bool
	}{{0o770, 0o660, false}, {0o700, 0o660, true}, {0o750, 0o660, true}, {0o770, 0o600, true}} {
		if err := errors.Join(os.WriteFile(base, nil, 0), os.Chmod(base, c.file), os.Chmod(".", c.dir), unix.Setfsuid(7)); err != nil {
			t.Fatal(err)
		}
		denied := Dir(".").DeniesAccess()
		_ = unix.Setfsuid(0)
		if denied != c.denied {
			t.Errorf("%v: got %t", c, denied)
		}
	}
}
