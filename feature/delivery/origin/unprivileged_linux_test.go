package origin_test

import (
	"os"
	"runtime"
	"syscall"
	"testing"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
	"github.com/holdfast-db/holdfast/feature/delivery/origin"
)

// asOtherUser runs fn with the file permissions of a user who owns only the working directory.
func asOtherUser(t *testing.T, fn func()) {
	const user = 4321
	if err := os.Chown(".", user, user); err != nil {
		t.Skipf("this test runs only as root: %v", err)
	}
	runtime.LockOSThread() // The file system user is a property of the thread.
	defer runtime.UnlockOSThread()
	_ = syscall.Setfsuid(user)
	defer func() { _ = syscall.Setfsuid(0) }()
	fn()
}

func TestGuards_NoticeMissingFilePermissions(t *testing.T) {
	clitest.StartInDirWithACLs(t, "app/a")
	clitest.SucceedLines(t, "snapshot save unreadable", "kv render app/ --mode 0644 -o foreign.yaml")
	asOtherUser(t, func() {
		clitest.WantLine(t, "kv export app/ -o unreadable", 0, "because it cannot be read")
		clitest.SucceedLines(t, "kv render app/ --mode 0400 -o read-only.json")
	})
	if info, err := os.Stat("read-only.json"); err != nil || info.Mode() != 0o400 || origin.At("read-only.json").Revision == 0 {
		t.Errorf("a read-only file has lost its mode or its origin: %v, %v", info, err)
	}
}
