package sitescmd

import (
	"slices"
	"testing"

	"github.com/holdfast-db/holdfast/command"
)

func TestEdgeRow_SaysThatAPrefixDoesNotFit(t *testing.T) {
	for problem, want := range map[string]string{
		"too little disk space for the added prefixes (big/)": "prefix does not fit",
		command.NoRoomForCopy: "unknown",
	} {
		var e command.Edge
		e.Problem = problem
		if got := edgeRow(e, "")[slices.Index(edgeHeadings, "REVISION")]; got != want {
			t.Errorf("%s: got %q, want %q", problem, got, want)
		}
	}
}
