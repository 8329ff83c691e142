package openapitest

import (
	"strings"
	"testing"
)

func TestGaps_FindsUnlistedStatusesAndBodies(t *testing.T) {
	for r, want := range map[response]string{
		{"GET", "/v1/kv/*key", 404, false}:        "",
		{"PUT", "/v1/kv/*key", 409, true}:         "",
		{"GET", "/v1/kv/*key", 418, true}:         "not listed",
		{"GET", "/v1/kv", 418, true}:              "not listed",
		{"GET", "/v1/jobs/:id", 418, true}:        "not listed",
		{"DELETE", "/v1/plan/kv/*key", 418, true}: "not listed",
		{"GET", "/v1/kv/*key", 404, true}:         "not the described body",
	} {
		if got := strings.Join(gaps([]response{r}), ""); !strings.Contains(got, want) || (want == "" && got != "") {
			t.Errorf("%v: got %q, want %q", r, got, want)
		}
	}
}
