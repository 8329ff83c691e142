package cliutil

import (
	"fmt"
	"strings"
	"testing"

	"github.com/spf13/cobra"
)

func TestGuard_StopsAScriptOnlyInStrictMode(t *testing.T) {
	for _, tt := range []struct {
		strict     string
		yes, stops bool
	}{
		{"", false, false},
		{"False", false, false},
		{"1", false, true},
		{"ture", false, true},
		{"1", true, false},
	} {
		t.Setenv(StrictVariable, tt.strict)
		var stderr strings.Builder
		cmd := &cobra.Command{}
		cmd.SetIn(strings.NewReader("y\n"))
		cmd.SetErr(&stderr)
		cmd.Flags().Bool("yes", tt.yes, "")
		err := Guard(cmd, "yes", "the source is empty", "check it")
		if (err != nil) != tt.stops || !strings.Contains(fmt.Sprint(stderr.String(), err), "the source is empty") {
			t.Errorf("%+v: got error %v and output %q", tt, err, stderr.String())
		}
	}
}
