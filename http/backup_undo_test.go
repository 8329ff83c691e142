package http

import (
	"strings"
	"testing"
)

func TestUndo_GuardsAPlanThatHasLeftHistory(t *testing.T) {
	n, s := nodeWithHistory(t)
	n.oldest = 4
	const warning = "deleted after the plan"
	for request, want := range map[string]struct {
		status int
		warns  bool
	}{
		"PUT index=3": {409, true}, "POST index=3": {200, true}, "PUT index=4": {200, false}, "PUT ": {200, false},
	} {
		method, query, _ := strings.Cut(request, " ")
		if w := ask(t, s, method, "/v1/restore/a/?"+query, ""); w.Code != want.status || strings.Contains(w.Body.String(), warning) != want.warns {
			t.Errorf("%s: %d %s", request, w.Code, w.Body)
		}
	}
}
