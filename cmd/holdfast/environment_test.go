package main

import (
	"os"
	"os/exec"
	"testing"
)

func TestStart_IgnoresTheGinModeOfOtherPrograms(t *testing.T) {
	t.Setenv("GIN_MODE", "production")
	if out, err := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^$").CombinedOutput(); err != nil {
		t.Errorf("%v: %s", err, out)
	}
}
