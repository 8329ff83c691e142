package restorecmd

import (
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
)

// stubUndo starts a node that responds to a plan, and then to each attempt to carry it out, with
// the next of the given bodies.
func stubUndo(t *testing.T, bodies ...string) {
	next := make(chan string, len(bodies))
	for _, body := range bodies {
		next <- body
	}
	close(next)
	clitest.NewStubNode(t, func(w http.ResponseWriter, r *http.Request) bool {
		if !strings.HasPrefix(r.URL.Path, "/v1/undo/") {
			return false
		}
		_, _ = io.WriteString(w, `{"Plan":{"To":{"Revision":1},"Source":"history","Index":9}}`+<-next)
		return true
	})
}

func TestUndo_ReportsThatAFinishedUndoHasNothingLeft(t *testing.T) {
	stubUndo(t, `{"Summary":{"Skipped":12},"Errors":[]}`)
	r := clitest.Run(t, "", "undo", "a/", "--rev=1", "--resume=9", "--yes")
	if r.Status != 0 || !strings.HasSuffix(r.Out, "done: changed 0 keys; skipped 12 keys that had already been undone\n") {
		t.Errorf("%+v", r)
	}
}

func TestUndo_CountsTheChangesOfAllItsAttempts(t *testing.T) {
	stubUndo(t, `{"Summary":{"Reverted":5,"Skipped":1},"Errors":[]}`,
		`{"Summary":{"Reverted":2,"Skipped":1,"Index":10},"Errors":[{"error":"stopping","message":"stopping"}]}`,
		`{"Summary":{"Reverted":3,"Skipped":3,"Index":11},"Errors":[]}`)
	r := clitest.Run(t, "", "undo", "a/", "--rev=1", "--resume=9", "--yes")
	if r.Status != 0 || !strings.HasSuffix(r.Out, "done: changed 5 keys; skipped 1 key that had already been undone; the cluster is now at index 11\n") {
		t.Errorf("%+v", r)
	}
}

func TestUndo_ListsAConflictOnceAndAdvisesWhatWorks(t *testing.T) {
	const body = `{"Key":"a/k","Action":"revert","Conflict":"changed meanwhile"} {"Summary":{"Reverted":1,"Conflicts":1},"Errors":[]}`
	for flags, advice := range map[string]string{
		"--resume=9 --force --json": "again without --resume to overwrite",
		"--resume=9":                "with --force and without --resume",
		"--force":                   "locked or were changed during",
		"":                          "use holdfast undo --force",
	} {
		t.Run(flags, func(t *testing.T) {
			stubUndo(t, body, body)
			r := clitest.Run(t, "", strings.Fields("undo a/ --rev=1 --yes "+flags)...)
			if r.Status != 1 || strings.Count(r.Out, "a/k") != 1 || !strings.Contains(r.Err, advice) {
				t.Errorf("%+v", r)
			}
		})
	}
}

func TestUndo_RejectsARevisionAfterTheResumedPlan(t *testing.T) {
	stubUndo(t)
	for _, flags := range []string{"--first-rev 6", "--rev 6", "--change 6", "--last-rev 6 --first-rev 2"} {
		clitest.Run(t, "", strings.Fields("undo a/ --resume 5 "+flags)...).WantError(t, "--resume 5 is below "+strings.Fields(flags)[0]+" 6")
	}
}

func TestUndo_GuardsRecreatingKeysAfterItsPlanIsCompacted(t *testing.T) {
	clitest.NewStubNode(t, func(w http.ResponseWriter, r *http.Request) bool {
		switch {
		case strings.HasPrefix(r.URL.Path, "/v1/undo/"):
			_, _ = io.WriteString(w, `{"Plan":{"To":{"Revision":1},"Source":"backup","Index":9,"Warning":"deleted after the plan"}} {"Summary":{"Created":1},"Errors":[]}`)
		case strings.HasPrefix(r.URL.Path, "/v1/plan/"):
			_, _ = io.WriteString(w, "{}")
		default:
			return false
		}
		return true
	})
	clitest.WantLine(t, "undo a/ --rev=1 --resume=9 --yes", 1, "deleted after the plan")
	clitest.WantNoWarning(t, "undo a/ --rev=1 --yes")
}
