package cli

import (
	"os"
	"strings"
	"testing"
)

func TestRoot_WarnsOfSecretsInProcessList(t *testing.T) {
	defer func(args []string) { os.Args = args }(os.Args)
	t.Setenv("HOLDFAST_TOKEN", "s3cret")
	for line, want := range map[string]bool{
		"exec --token s3cret": true, "kv pull --watch --token=s3cret": true, "copy send --to-token s3cret": true,
		"exec": false, "kv pull --token s3cret": false, "exec -- app --token s3cret": false,
	} {
		os.Args = strings.Fields(line)
		cmd, args, err := newRoot(nil).Find(os.Args)
		if err != nil || cmd.ParseFlags(args) != nil {
			t.Fatalf("cannot parse %q", line)
		}
		var stderr strings.Builder
		cmd.SetErr(&stderr)
		err = prepareFlags(cmd, nil)
		if got := stderr.String(); err != nil || strings.Contains(got, "process list") != want || strings.Contains(got, "s3cret") {
			t.Errorf("%s: got %q, %v", line, got, err)
		}
	}
}
