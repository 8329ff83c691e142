package main

import (
	"path/filepath"
	"strings"
	"testing"
)

// The text that each bug replaces must still be in the sources.
func TestWrite_AppliesEveryBug(t *testing.T) {
	root, err := filepath.Abs("../..")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := write(root, plants); err != nil {
		t.Error(err)
	}
}

func TestWrite_RejectsMissingSourceText(t *testing.T) {
	root, err := filepath.Abs("../..")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := write(root, []plant{{"gone", "node/internal/core/clock.go", "\tnever written", "\tanything"}}); err == nil || !strings.Contains(err.Error(), "gone") {
		t.Errorf("it says %v", err)
	}
}
