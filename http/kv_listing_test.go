package http

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	nethttp "net/http"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/httpwire/compact"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

// nodeWithManyKeys returns a node with enough keys under t/ for a listing of many pages.
func nodeWithManyKeys() *fakeNode {
	n := newFakeNode()
	many := &command.PutMany{}
	for i := range 3000 {
		many.KVs = append(many.KVs, command.KV{Key: fmt.Sprintf("t/%04d/x", i), Value: []byte(strings.Repeat("v", 500))})
	}
	n.apply(many)
	return n
}

// All pages come from one revision, despite concurrent writes.
func TestListing_ServesAllPagesFromOneRevision(t *testing.T) {
	long.Skip(t)
	for _, query := range []string{"recurse", "keys", "keys&separator=/", "recurse&after=t/0999/x", "recurse&limit=2000", "keys&limit=2999&after=t/"} {
		n := nodeWithManyKeys()
		s := newTestServer(t, n)
		var pages int
		n.read = func(_ context.Context, o command.ReadOptions) error {
			if o.MinRevision > 0 {
				pages++
				n.apply(&command.DeleteTree{Prefix: fmt.Sprintf("t/%d", pages%3)})
				n.apply(&command.Put{Key: fmt.Sprintf("t/%04d/y", 100*pages)})
			}
			return nil
		}
		w := ask(t, s, "GET", "/v1/kv/t/?"+query, nil)
		var items []any
		if err := json.Unmarshal(w.Body.Bytes(), &items); err != nil {
			t.Fatalf("%s: %v in %.100q", query, err, w.Body)
		}
		want, more := 3000, ""
		switch {
		case strings.Contains(query, "limit=2000"):
			want, more = 2000, "true"
		case strings.Contains(query, "limit=2999"):
			want, more = 2999, "true"
		case strings.Contains(query, "after"):
			want = 2000
		}
		if len(items) != want || (strings.HasPrefix(query, "recurse") && pages < 5) {
			t.Errorf("%s: %d items in %d pages, want %d", query, len(items), pages, want)
		}
		wantHeaders(t, w, "X-Holdfast-More", more, "X-Consul-Index", "1", "Content-Type", "application/json")
		pretty := ask(t, newTestServer(t, nodeWithManyKeys()), "GET", "/v1/kv/t/?pretty&"+query, nil)
		var indented bytes.Buffer
		_ = json.Indent(&indented, w.Body.Bytes(), "", "    ")
		indented.WriteByte('\n')
		if !bytes.Equal(indented.Bytes(), pretty.Body.Bytes()) {
			t.Errorf("%s: indented it is another reply: %.100q", query, pretty.Body)
		}
	}
}

// A response that cannot be completed must be aborted, or the client would take it as complete.
func TestListing_AbortsWhenRevisionIsCompacted(t *testing.T) {
	n := nodeWithManyKeys()
	s := newTestServer(t, n)
	n.read = func(_ context.Context, o command.ReadOptions) error {
		if o.MinRevision > 0 {
			n.oldest, n.revision = 7, 7
		}
		return nil
	}
	defer func() {
		if p := recover(); p != nethttp.ErrAbortHandler {
			t.Errorf("ended with %v", p)
		}
	}()
	ask(t, s, "GET", "/v1/kv/t/?recurse", nil)
}

func TestListing_BuildsOnePageForHEAD(t *testing.T) {
	n := nodeWithManyKeys()
	n.read = func(_ context.Context, o command.ReadOptions) error {
		if o.MinRevision > 0 {
			t.Error("another page was made")
		}
		return nil
	}
	wantHeaders(t, ask(t, newTestServer(t, n), "HEAD", "/v1/kv/t/?recurse", nil), "X-Consul-Index", "1")
}

func TestListing_ReportsKnownCorruptionInALaterPage(t *testing.T) {
	n := nodeWithManyKeys()
	s := newTestServer(t, n)
	intact := ask(t, s, "GET", "/v1/kv/t/?recurse", nil).Body.String()
	n.replica.Damaged = make([]command.Corruption, 1)
	if ask(t, s, "GET", "/v1/kv/t/?recurse", nil).Body.String() != intact {
		t.Error("corruption elsewhere has changed the listing")
	}
	n.read = func(_ context.Context, o command.ReadOptions) error {
		if o.MinRevision > 0 {
			return command.ErrCorrupt
		}
		return nil
	}
	w := ask(t, s, "GET", "/v1/kv/t/?recurse", nil)
	want(t, w, 500, command.ErrCorrupt.Error())
	wantHeaders(t, w, "X-Consul-Index", "")
}

func TestListing_AnnouncesTheCountOnlyIfItIsThatOfTheResponse(t *testing.T) {
	s := newTestServer(t, nodeWithManyKeys())
	for query, want := range map[string]string{
		"?recurse": "3000", "1?recurse": "1000", "000?recurse": "", "?recurse&pretty": "",
		"?recurse&after=t/0999/x": "", "?recurse&limit=2000": "", "?recurse&rev=1": "",
	} {
		w := ask(t, s, "GET", "/v1/kv/t/"+query, nil, "Accept", compact.ContentType+", application/json")
		if got := w.Header().Get(compact.CountHeader); w.Code != nethttp.StatusOK || got != want {
			t.Errorf("%s: got status %d and count %q, want count %q", query, w.Code, got, want)
		}
	}
}
