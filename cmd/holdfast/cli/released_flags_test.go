package cli

import (
	"os"
	"strings"
	"testing"
)

func TestFlags_OfReleasesStillExist(t *testing.T) {
	released, err := os.ReadFile("testdata/released-flags.txt")
	if err != nil {
		t.Fatal(err)
	}
	root := newRoot(nil)
	for line := range strings.Lines(string(released)) {
		name, flags, _ := strings.Cut(line, ":")
		cmd, _, _ := root.Find(strings.Fields(name))
		for flag := range strings.FieldsSeq(flags) {
			if cmd.Flag(flag) == nil {
				t.Errorf("%s has lost --%s", name, flag)
			}
		}
	}
}
