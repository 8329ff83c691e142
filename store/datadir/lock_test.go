package datadir

import (
	"os"
	"testing"
)

func TestWasRemoved_DetectsALockFileThatIsGoneOrReplaced(t *testing.T) {
	dir := t.TempDir()
	old, err := lockDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	defer old.Close()
	if err := os.Remove(old.Name()); err != nil || !wasRemoved(old) {
		t.Errorf("the removal was not detected: %v", err)
	}
	replacement, err := lockDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	defer replacement.Close()
	if !wasRemoved(old) {
		t.Error("the replacement was not detected")
	}
}
