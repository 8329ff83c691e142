package http

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	nethttp "net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// listings are the requests that list keys, with %s in place of the prefix.
var listings = []string{
	"/v1/kv/%s?recurse", "/v1/kv/%s?keys", "/v1/kv/%s?keys&separator=/", "/v1/kv/%s?count", "/v1/kv/%s?recurse&rev=2",
	"/v1/search/%s?q=v", "/v1/bulk/%s?pretty", "/v1/bulk/%s?rev=2", "/v1/changes/%s?from=1", "/v1/locks/%s?pretty",
}

// shopEdge returns an edge that holds in/a, but not out/a.
func shopEdge(t testing.TB) (*fakeEdge, *Server) {
	n := newFakeNode()
	put(n, "in/a", "v")
	put(n, "out/a", "v")
	return newEdgeServer(t, n, []string{"in/"})
}

// guardedEdge returns an edge with ACLs, and a member with the same state at which to create tokens.
func guardedEdge(t testing.TB, prefixes ...string) (*guarded, *fakeEdge, *Server) {
	member := newGuarded(t)
	e, s := newEdgeServer(t, member.n, prefixes, func(c *Config) { c.ACL = member.cfg.ACL })
	return member, e, s
}

func wantCode(t testing.TB, what string, w *httptest.ResponseRecorder, status int, text string) {
	t.Helper()
	if w.Code != status || !strings.Contains(w.Body.String(), text) {
		t.Errorf("%s: got %d %.200q, want %d with %q", what, w.Code, w.Body, status, text)
	}
}

func TestEdge_RejectsReadsOutsideSubset(t *testing.T) {
	targets := []string{"/v1/kv/out/a", "/v1/kv/out/none", "/v1/kv/out/a?raw", "/v1/kv/out/a?rev=2", "/v1/kv/out/a?held", "/v1/history/out/a"}
	for _, format := range append(listings, "/v1/changes/%s?stream", "/v1/changes/%s?stream&init", "/v1/changes/%s?from=99&wait=1m") {
		for _, prefix := range []string{"", "i", "out/", "none/"} {
			targets = append(targets, fmt.Sprintf(format, prefix), fmt.Sprintf(format, prefix)+"&index=2")
		}
	}
	synctest.Test(t, func(t *testing.T) {
		_, s := shopEdge(t)
		began := time.Now()
		for _, target := range targets {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second) // ends a stream that was not rejected
			w := httptest.NewRecorder()
			s.ServeHTTP(w, httptest.NewRequestWithContext(ctx, "GET", target, nil))
			cancel()
			wantCode(t, target, w, 421, command.ErrOutsideSubset.Message)
		}
		for _, header := range []string{ifMatch, ifNoneMatch} {
			wantCode(t, header, ask(t, s, "GET", "/v1/kv/out/a", nil, header, "*"), 421, "")
		}
		for _, verb := range []string{"get", "get-or-empty", "get-tree", "check-index", "check-not-exists", "check-session"} {
			body := `[{"KV":{"Verb":"get","Key":"in/none"}},{"KV":{"Verb":"` + verb + `","Key":"out/a"}}]`
			wantCode(t, verb, ask(t, s, "PUT", "/v1/txn", body), 421, "")
		}
		if took := time.Since(began); took > 0 {
			t.Errorf("the requests blocked for %v", took)
		}
		wantCode(t, "a missing key of the subset", ask(t, s, "GET", "/v1/kv/in/none", nil), 404, "")
	})
}

func TestEdge_RejectsReadsOutsideSubsetOverFastconn(t *testing.T) {
	_, s := shopEdge(t)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	go s.Serve(l)
	defer s.Shutdown(context.Background())
	for target, status := range map[string]int{"in/a": 200, "out/a": 421, "out/a?consistent": 421, "?count": 421, "?count&held": 200} {
		res, err := nethttp.Get("http://" + l.Addr().String() + keyPath + target)
		if err != nil {
			t.Fatal(err)
		}
		io.Copy(io.Discard, res.Body)
		res.Body.Close()
		if res.StatusCode != status || (res.Header.Get(headerHeld) != "") != strings.HasSuffix(target, "held") {
			t.Errorf("%s: %s %v", target, res.Status, res.Header)
		}
	}
}

func TestHeld_LimitsListingsOnlyAtEdges(t *testing.T) {
	e, edge := shopEdge(t)
	member := newTestServer(t, e.fakeNode)
	hold(e.fakeNode, "in/a", "s")
	hold(e.fakeNode, "out/a", "s")
	for _, format := range listings {
		target := fmt.Sprintf(format, "")
		w := ask(t, edge, "GET", target+"&held", nil)
		if body := w.Body.String(); w.Code != 200 || strings.Contains(body, "out/") || (!strings.Contains(body, "in/") && body != `{"Keys":1,"Bytes":5}`) {
			t.Errorf("%s: %d %s", target, w.Code, body)
		}
		wantHeaders(t, w, headerHeld, "true")
		wantCode(t, target, ask(t, edge, "GET", target+"&held=false", nil), 421, "")
		wantCode(t, target, ask(t, edge, "GET", target+"&held=maybe", nil), 400, "Invalid held")
		w = ask(t, member, "GET", target+"&held", nil)
		want(t, w, 200, ask(t, member, "GET", target, nil).Body.String())
		wantHeaders(t, w, headerHeld, "")
	}
}

func TestEdge_ServesLongListingsOfHeldKeys(t *testing.T) {
	e, s := shopEdge(t)
	for i := range 9 {
		put(e.fakeNode, fmt.Sprint("in/large", i), strings.Repeat("v", streamPiece/2))
	}
	for _, target := range []string{"/v1/bulk/?held", "/v1/bulk/in/", "/v1/kv/?recurse&held"} {
		if got := entries(t, ask(t, s, "GET", target, nil)); len(got) != 10 {
			t.Errorf("%s: %d keys", target, len(got))
		}
	}
}

func TestEdge_EndsBlockingQueriesWhenPrefixIsWithdrawn(t *testing.T) {
	for _, target := range []string{
		"/v1/kv/in/a?index=2", "/v1/history/in/a?index=2", "/v1/kv/in/?keys&index=2", "/v1/kv/?keys&held&index=2", "/v1/search/in/?index=2",
		"/v1/bulk/in/?index=2", "/v1/locks/in/?index=2", "/v1/changes/in/?from=3&wait=5m", "/v1/changes/?from=3&wait=5m&held",
	} {
		synctest.Test(t, func(t *testing.T) {
			e, s := shopEdge(t)
			done := make(chan *httptest.ResponseRecorder, 1)
			go func() { done <- ask(t, s, "GET", target, nil) }()
			synctest.Wait()
			e.hold("in/")
			synctest.Wait()
			if len(done) > 0 {
				t.Fatalf("%s ended although its keys are still held", target)
			}
			began := time.Now()
			e.hold("in/b")
			if w := <-done; w.Code != 421 || time.Since(began) > 0 {
				t.Errorf("%s: %d after %v", target, w.Code, time.Since(began))
			}
		})
	}
}

func TestEdge_EndsStreamsWhenPrefixIsWithdrawn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e, s := shopEdge(t)
		streams := map[string]*tap{}
		for name, target := range map[string]string{"withdrawn": "in/?stream", "kept": "in/b/?stream", "held": "?stream&held"} {
			streams[name] = follow(t, s, target)
			defer streams[name].close()
		}
		put(e.fakeNode, "out/b", "v")
		put(e.fakeNode, "in/b/1", "v")
		synctest.Wait()
		for name, p := range streams {
			if got := fmt.Sprint(p.take()); !strings.Contains(got, "in/b/1") || strings.Contains(got, "out/") {
				t.Errorf("%s: %s", name, got)
			}
		}
		e.hold("in/b/")
		put(e.fakeNode, "in/a", "missed")
		put(e.fakeNode, "in/b/2", "v")
		synctest.Wait()
		for name, p := range streams {
			got := fmt.Sprint(p.take())
			if kept := name == "kept"; p.ended() == kept || strings.Contains(got, "in/b/2") != kept || strings.Contains(got, "compacted") != (name == "held") || strings.Contains(got, "SubsetChanged") != (name == "held") {
				t.Errorf("%s: ended is %v after %s", name, p.ended(), got)
			}
		}
		e.hold()
		synctest.Wait()
		if !streams["kept"].ended() {
			t.Error("an idle stream stays open")
		}
	})
}

func TestEdge_SlowStreamMissesNothingWhenPrefixReturns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e, s := shopEdge(t)
		p := followHeld(t, s, "in/?stream")
		defer p.close()
		e.hold()
		put(e.fakeNode, "in/meanwhile", "v")
		synctest.Wait()
		e.hold("in/")
		p.release()
		if got := fmt.Sprint(p.take()); !strings.Contains(got, "in/meanwhile") {
			t.Error(got)
		}
	})
}

func TestEdge_AppliesTokensToSubset(t *testing.T) {
	member, e, s := guardedEdge(t, "in/", "secret/", "tenant/in/")
	for _, key := range []string{"in/a", "out/a", "tenant/in/a", "tenant/out/a"} {
		put(e.fakeNode, key, "v")
	}
	secret, _ := member.token(`key_prefix "in/" { policy = "read" } key_prefix "tenant/" { policy = "read" } agent_prefix "" { policy = "read" }`)
	var rooted tokenReply
	member.json(&rooted, member.root, "PUT", "/v1/acl/token", `{"Root": "tenant/", "Policies": [{"Name": "global-management"}]}`)
	for _, token := range []string{secret, rooted.SecretID} {
		for _, format := range listings {
			for _, prefix := range []string{"", "out/"} {
				want(t, ask(t, s, "GET", fmt.Sprintf(format, prefix), nil, "X-Consul-Token", token), 421, command.ErrOutsideSubset.Message)
			}
		}
		wantCode(t, "export", ask(t, s, "GET", "/v1/bulk/?held", nil, "X-Consul-Token", token), 200, `"in/a"`)
		wantCode(t, "get-tree", ask(t, s, "PUT", "/v1/txn", `[{"KV":{"Verb":"get-tree","Key":"out/"}}]`, "X-Consul-Token", token), 421, "")
	}
	want(t, ask(t, s, "GET", "/v1/kv/?keys&held", nil, "X-Consul-Token", rooted.SecretID), 200, `["in/a"]`)
	w := ask(t, s, "GET", "/v1/kv/?keys&held", nil, "X-Consul-Token", secret)
	want(t, w, 200, `["in/a","tenant/in/a"]`)
	wantHeaders(t, w, headerFiltered, "")

	var status command.ReplicaStatus
	if err := json.Unmarshal(ask(t, s, "GET", "/v1/replica/status", nil, "X-Consul-Token", secret).Body.Bytes(), &status); err != nil {
		t.Fatal(err)
	}
	if got := status.Edge.Subset; !slices.Equal(got, []string{"in/", hidden, "tenant/in/"}) || e.subset[1] != "secret/" {
		t.Errorf("the token sees %q of %q", got, e.subset)
	}
}

func TestHeld_IdentifiesTheHeldPartOfThePrefix(t *testing.T) {
	e, s := shopEdge(t)
	heldPart := func(subset ...string) string {
		e.hold(subset...)
		return ask(t, s, "GET", "/v1/changes/in/?from=1&held", nil).Header().Get(headerHeldSubset)
	}
	part := heldPart("in/a/")
	if part == "" || part != heldPart("in/a/", "out/") || part == heldPart("in/a/", "in/b/") || heldPart() == "" || heldPart("in/") != "" {
		t.Errorf("the header does not follow the held part of the prefix; it began as %q", part)
	}
}

func TestEdge_MarksExportedKeysOfUnknownSessions(t *testing.T) {
	e, s := shopEdge(t)
	put(e.fakeNode, "in/member", "")
	e.records["in/member"] = command.Record{Key: "in/member", Session: "elsewhere"}
	want(t, ask(t, s, "GET", "/v1/bulk/in/member", nil), 200, `[{"key":"in/member","flags":0,"value":"","maybe_ephemeral":true}]`+"\n")
}

func TestEdge_GuardsCopiesOfKeysOfUnknownSessions(t *testing.T) {
	e, s := shopEdge(t)
	put(e.fakeNode, "in/member", "")
	held := e.records["in/member"]
	held.Session = "elsewhere"
	e.records[held.Key] = held
	for path, body := range map[string]string{
		"/v1/copy":  `{"From":"in/member","To":"in/copy"}`,
		"/v1/bulk/": `{"key":"in/imported","value":"","maybe_ephemeral":true}`,
	} {
		if res := ask(t, s, "PUT", path, strings.NewReader(body), command.HeaderKeepTTLs, "true"); res.Code != 409 {
			t.Errorf("%s: %d %s", path, res.Code, res.Body)
		}
		if res := ask(t, s, "PUT", path+"?allow=lifetime", strings.NewReader(body)); !strings.Contains(res.Body.String(), `"MaybeEphemeral":"in/`) {
			t.Errorf("%s: %d %s", path, res.Code, res.Body)
		}
	}
}
