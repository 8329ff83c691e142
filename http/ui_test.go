package http

import "testing"

func TestUI_IsSmallAndCacheable(t *testing.T) {
	s, sent := newTestServer(t, newFakeNode()), 0
	for name := range uiFiles() {
		w := ask(t, s, "GET", "/ui/"+name, nil, "Accept-Encoding", "gzip, br")
		wantHeaders(t, w, "Content-Encoding", "gzip")
		sent += w.Body.Len()
		want(t, ask(t, s, "GET", "/ui/"+name, nil, ifNoneMatch, w.Header().Get("Etag")), 304, "")
	}
	t.Logf("%d bytes in %d files", sent, len(uiFiles()))
	if sent == 0 || sent > 150_000 {
		t.Error("want some, and 150 KB at most")
	}
}
