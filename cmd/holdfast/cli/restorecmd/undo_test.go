package restorecmd

import (
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
)

func TestUndo_AdvisesResumeOnlyIfItCanWork(t *testing.T) {
	for name, test := range map[string]struct {
		backup    string
		compacted bool
		advice    string
	}{
		"with a backup":      {`{"Settings":{}}`, true, "free some space, then run the same command with --resume 9"},
		"history has it":     {`{}`, false, `save the old values now with holdfast kv export "a/" --rev 1`},
		"history dropped it": {`{}`, true, "revision 1 is no longer in history"},
	} {
		t.Run(name, func(t *testing.T) {
			clitest.NewStubNode(t, func(w http.ResponseWriter, r *http.Request) bool {
				switch {
				case r.Method == "PUT":
					http.Error(w, `{"error":"disk_full","message":"disk is full"}`, http.StatusInsufficientStorage)
				case r.URL.Path == "/v1/backup":
					_, _ = io.WriteString(w, test.backup)
				case r.URL.Query().Has("count") && test.compacted:
					http.Error(w, `{"error":"compacted","message":"compacted"}`, http.StatusGone)
				default:
					return false
				}
				return true
			})
			r := clitest.Run(t, "", "undo", "a/", "--rev=1", "--yes")
			if r.Status != cliutil.ExitUnavailable || !strings.Contains(r.Err, test.advice) || strings.Contains(r.Err, "--resume") != strings.Contains(test.advice, "--resume") {
				t.Errorf("%+v", r)
			}
		})
	}
}

func TestUndo_RejectsContradictoryFlags(t *testing.T) {
	for flags, want := range map[string]string{
		"--rev=3 --first-rev=4":      "both set the start of the undo",
		"--change=3 --last-rev=4":    "both set the end of the range",
		"--last-rev=4":               "needs the start of the range",
		"--first-rev=5 --last-rev=4": "--last-rev is below --first-rev",
		"--rev=3 --change=0":         "--change 0 is not a revision",
		"--rev=3 --author=":          "--author is empty",
		"--rev=3 --identity-file=k":  "only applies to --from",
		"--author=x --from=-":        "no changes to select from",
	} {
		clitest.Run(t, "", append([]string{"undo", "a/"}, strings.Fields(flags)...)...).WantError(t, want)
	}
}

func TestUndo_DoesNotCallARecreatedKeyReverted(t *testing.T) {
	clitest.NewStubNode(t, func(w http.ResponseWriter, _ *http.Request) bool {
		_, _ = io.WriteString(w, `{"Plan":{"To":{"Revision":1},"Source":"history","Index":9}} {"Summary":{"Created":1,"Index":10},"Errors":[]}`)
		return true
	})
	if r := clitest.Run(t, "", "undo", "a/", "--rev=1", "--yes"); r.Status != 0 || !strings.Contains(r.Out, "done: changed 1 key;") {
		t.Errorf("%+v", r)
	}
}
