package http

import (
	"strings"
	"testing"
)

func TestMove_RequiresBothPrefixes(t *testing.T) {
	s := newTestServer(t, newFakeNode())
	for _, body := range []string{`{"From": "a/", "Recurse": true}`, `{"To": "a/", "Recurse": true}`, `{"From": "a/", "To": null, "Recurse": true}`} {
		if w := ask(t, s, "PUT", "/v1/move", body); w.Code != 400 || !strings.Contains(w.Body.String(), "Missing key") {
			t.Errorf("%s: %d %s", body, w.Code, w.Body)
		}
	}
}
