package kvcmd

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
)

func TestKVWatch_PrintsOneLinePerChange(t *testing.T) {
	at := time.Date(2026, 1, 2, 3, 4, 5, 0, time.Local)
	stream := ":\nid: 4\n\n" +
		"id: 5@a%2Fb\nevent: put\ndata: {\"Index\":4,\"Op\":\"put\",\"KV\":{\"Key\":\"a/b\",\"Value\":\"b25l\"}}\n\n" +
		"id: 5\nevent: sync\ndata: {\"Index\":5}\n\n" +
		fmt.Sprintf("id: 6.0\nevent: lock\ndata: {\"Index\":6,\"Op\":\"lock\",\"KV\":{\"Key\":\"a/b\",\"Value\":\"dHdvCg==\",\"Session\":\"s\"},\"Prev\":{\"Key\":\"a/b\",\"Value\":\"b25l\"},\"Time\":%q}\n\n", at.Format(time.RFC3339Nano)) +
		"id: 7.2\nevent: delete\ndata: {\"Index\":7,\"Op\":\"delete\",\"KV\":{\"Key\":\"a/b\"}}\n\n" +
		"id:\nevent: compacted\ndata: {\"Oldest\":9}\n\n"
	asked := clitest.ServeFixed(t, http.StatusOK, nil, stream)
	r := clitest.Run(t, "", "kv", "watch", "a/", "--init", "--after", "4")
	if want := "4  -  put     a/b = one\n5  -  sync\n6  2026-01-02 03:04:05  lock    a/b = two\\n\n7  -  delete  a/b\n"; r.Out != want || *asked != "/v1/changes/a/?init=" {
		t.Errorf("asked for %s:\n%s", *asked, r.Out)
	}
	// A compacted revision is an error, and the message includes the remedy.
	if r.Status != 1 || !strings.Contains(r.Err, "revision has been compacted: cannot resume from revision 7.2, because the oldest retained revision is 9; ") ||
		!strings.Contains(r.Err, "start again with --init") {
		t.Errorf("%d %s", r.Status, r.Err)
	}

	r = clitest.Run(t, "", "kv", "watch", "--json", "--from", "3", "--stale")
	if *asked != "/v1/changes/?from=3&stale=" {
		t.Errorf("asked for %s", *asked)
	}
	var ids []string
	for line := range strings.Lines(r.Out) {
		var e kvEvent
		if err := json.Unmarshal([]byte(line), &e); err != nil {
			t.Fatalf("%q: %v", line, err)
		}
		ids = append(ids, e.ID)
		if e.Op == "lock" && (string(e.KV.Value) != "two\n" || e.Prev == nil || string(e.Prev.Value) != "one" || !e.Time.Equal(at)) {
			t.Errorf("%s", line)
		}
	}
	if got := strings.Join(ids, " "); got != "5@a%2Fb 5 6.0 7.2" {
		t.Errorf("the ids are %s", got)
	}
	clitest.Run(t, "", "kv", "watch", "--init", "--from", "3").WantError(t, "--init starts from the current state")
}

func TestKVWatch_ResyncsAfterClusterRebuild(t *testing.T) {
	streams := []string{
		"id: 9.0\nevent: put\ndata: {\"Index\":9,\"Op\":\"put\",\"KV\":{\"Key\":\"a\",\"Value\":\"b25l\"}}\n\nid:\nevent: compacted\ndata: {\"Oldest\":1,\"Index\":3}\n\n",
		"id: 3@a\nevent: put\ndata: {\"Index\":2,\"Op\":\"put\",\"KV\":{\"Key\":\"a\",\"Value\":\"b25l\"}}\n\nid: 3\nevent: sync\ndata: {\"Index\":3}\n\nid:\nevent: compacted\ndata: {\"Oldest\":7}\n\n",
	}
	var asked []string
	repaired := false // the node rejects one request while it replaces its replica
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/v1/internal/acl/authorize" {
			http.Error(w, "ACL support disabled", http.StatusUnauthorized)
			return
		}
		if len(asked) == 1 && !repaired {
			repaired = true
			w.Header().Set("Content-Type", "application/json")
			w.WriteHeader(http.StatusServiceUnavailable)
			_, _ = io.WriteString(w, `{"error":"diverged","message":"node's data has diverged from the leader's"}`)
			return
		}
		asked = append(asked, r.URL.RequestURI())
		_, _ = io.WriteString(w, streams[0])
		streams = streams[1:]
	}))
	defer server.Close()
	t.Setenv("HOLDFAST_HTTP_ADDR", server.Listener.Addr().String())
	r := clitest.Run(t, "", "kv", "watch", "--from", "9")
	if r.Out != "9  -  put     a = one\n2  -  put     a = one\n3  -  sync\n" || len(asked) != 2 || asked[1] != "/v1/changes/?init=" {
		t.Errorf("asked for %q:\n%s", asked, r.Out)
	}
	if first, _, _ := strings.Cut(r.Err, "\n"); first != "holdfast: revision 9.0 is not part of this cluster's history: the cluster is at revision 3; printing the current keys once a node serves them" {
		t.Errorf("it says %s", r.Err)
	}
	if !strings.Contains(r.Err, "warning: waiting for the cluster") {
		t.Errorf("the wait for the node is not reported: %s", r.Err)
	}
}

func TestKVWatch_LosesNoDeleteSilentlyWithoutInit(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodPost {
			http.Error(w, "ACL support disabled", http.StatusUnauthorized)
			return
		}
		stream := "id: 9.0\nevent: put\ndata: {\"Index\":9,\"KV\":{\"Key\":\"a\"}}\n\nevent: compacted\ndata: {\"Index\":3}\n\n"
		if r.URL.Query().Has("init") {
			stream = "id: 3\nevent: sync\ndata: {\"Index\":3}\n\nevent: compacted\ndata: {\"Oldest\":7}\n\n"
		}
		_, _ = io.WriteString(w, stream)
	}))
	defer server.Close()
	r := clitest.Run(t, "", "kv", "watch", "--http-addr", server.Listener.Addr().String())
	if !strings.HasSuffix(r.Out, "3  -  delete  a\n3  -  sync\n") || !strings.Contains(r.Err, "deletes may be missing") {
		t.Errorf("%+v", r)
	}
}

func TestKVWatch_InitResyncsAfterCompaction(t *testing.T) {
	put := func(id, key string) string {
		return fmt.Sprintf("id: %s\nevent: put\ndata: {\"Index\":2,\"Op\":\"put\",\"KV\":{\"Key\":%q,\"Value\":\"b25l\"}}\n\n", id, key)
	}
	streams := []string{
		put("3@a", "a") + put("3@b", "b") + "id: 3\nevent: sync\ndata: {\"Index\":3}\n\nid:\nevent: compacted\ndata: {\"Oldest\":7}\n\n",
		put("9@b", "b") + "id: 9\nevent: sync\ndata: {\"Index\":9}\n\n",
	}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.URL.Query().Has("keys"):
			w.Header().Set("X-Holdfast-Applied", "9")
			_, _ = io.WriteString(w, "[]")
		case r.Method == http.MethodPost:
			http.Error(w, "ACL support disabled", http.StatusUnauthorized)
		case r.URL.Path != "/v1/changes/" || len(streams) == 0:
			http.Error(w, `{"error":"forbidden","message":"ACL not found"}`, http.StatusForbidden)
		default:
			_, _ = io.WriteString(w, streams[0])
			streams = streams[1:]
		}
	}))
	defer server.Close()
	r := clitest.Run(t, "", "kv", "watch", "--init", "--http-addr", server.Listener.Addr().String())
	const want = "2  -  put     a = one\n2  -  put     b = one\n3  -  sync\n2  -  put     b = one\n9  -  delete  a\n9  -  sync\n"
	if r.Out != want || r.Status != 1 || !strings.Contains(r.Err, "printing the current keys") {
		t.Errorf("%+v", r)
	}
	if strings.Contains(r.Err, "waiting for the cluster") {
		t.Errorf("the cluster is blamed for a deleted token: %s", r.Err)
	}
}

func TestKVWatch_ReportsNoDeleteIfItCannotCheckItsRights(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		http.Error(w, "failed", http.StatusInternalServerError)
	}))
	defer server.Close()
	c, err := client.New(client.Config{Addresses: []string{server.URL}})
	if err != nil {
		t.Fatal(err)
	}
	var out strings.Builder
	w := keyWatch{c: c, keys: map[string]bool{"hidden": false}, out: &out, format: printEvent}
	if err := w.printDeletes(t.Context(), 9); !errors.Is(err, errRightsChanged) || out.Len() > 0 {
		t.Errorf("printed %q, with error %v", &out, err)
	}
}
