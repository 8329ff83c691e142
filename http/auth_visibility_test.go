package http

import (
	"bufio"
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net"
	nethttp "net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/acl"
)

const shopReader = `key_prefix "shop/" { policy = "read" } key_prefix "shop/secret/" { policy = "deny" } key_prefix "shop/unused/" { policy = "deny" }`

func TestListing_ReportsFilteredResults(t *testing.T) {
	s := newGuarded(t)
	put(s.n, "shop/colour", "v")
	put(s.n, "shop/secret/pin", "v")
	reader, _ := s.token(shopReader)
	for _, c := range []struct{ token, path, want string }{
		{reader, "/v1/kv/shop/?recurse", "true"},
		{reader, "/v1/kv/shop/?keys&separator=/", "true"},
		{reader, "/v1/kv/shop/?count", "true"},
		{reader, "/v1/kv/shop/secret/?keys", "true"},
		{reader, "/v1/search/shop/?q=v", "true"},
		{reader, "/v1/changes/shop/?from=1", "true"},
		{reader, "/v1/kv/shop/c?recurse", ""},
		{reader, "/v1/kv/shop/unused/?recurse", ""},
		{s.root, "/v1/kv/shop/?recurse", ""},
		{"", "/v1/kv/shop/?recurse", ""},
	} {
		w := ask(t, s, "GET", c.path, nil, "X-Consul-Token", c.token)
		if got := w.Header().Get("X-Consul-Results-Filtered-By-ACLs"); got != c.want {
			t.Errorf("%s with token %q: status %d, header %q, want %q", c.path, c.token, w.Code, got, c.want)
		}
	}
}

func TestExport_FailsIfKeysAreHidden(t *testing.T) {
	s := newGuarded(t)
	put(s.n, "shop/colour", "v")
	put(s.n, "shop/secret/pin", "v")
	reader, _ := s.token(shopReader)
	for _, c := range []struct {
		token, path string
		status      int
	}{
		{reader, "shop/", 403}, {reader, "shop/?partial=false", 403}, {reader, "shop/?partial", 200}, {reader, "shop/c", 200},
		{"", "shop/", 403}, {"", "absent/", 403}, // same status, so that a client without a token cannot probe for keys
	} {
		w := ask(t, s, "GET", "/v1/bulk/"+c.path, nil, "X-Consul-Token", c.token)
		if w.Code != c.status || strings.Contains(w.Body.String(), "secret/pin") {
			t.Errorf("%s with token %q: %d %s, want %d", c.path, c.token, w.Code, w.Body, c.status)
		}
	}
}

func TestStatus_HidesLineageAndDamagedKeys(t *testing.T) {
	s := newGuarded(t)
	const lineage = "abababababababababababababababab"
	s.n.sites = []command.Site{{Name: "home", Servers: []command.Server{{Name: "n1", Lineage: lineage}}}}
	s.n.replica.Lineage, s.n.replica.Damaged = lineage, []command.Corruption{{Table: "keys", From: "vault/pin", Problem: "vault/pin"}}
	monitor, _ := s.token(shopReader + ` agent_prefix "" { policy = "read" }`)
	for _, path := range []string{"/v1/sites", "/v1/replica/status"} {
		if w := ask(t, s, "GET", path, nil, "X-Consul-Token", monitor); w.Code != 200 || strings.Contains(w.Body.String(), lineage) || strings.Contains(w.Body.String(), "vault") {
			t.Errorf("%s with a restricted token: %d %s", path, w.Code, w.Body)
		}
		if w := ask(t, s, "GET", path, nil, "X-Consul-Token", s.root); !strings.Contains(w.Body.String(), lineage) {
			t.Errorf("%s with the management token: %d %s", path, w.Code, w.Body)
		}
	}
}

func TestToken_StaysExpired(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newGuarded(t)
		s.n.waits = true
		var token tokenReply
		s.json(&token, s.root, "PUT", "/v1/acl/token", `{"ExpirationTTL": "1m", "Policies": [{"Name": "global-management"}]}`)
		began := time.Now()
		w := ask(t, s, "GET", "/v1/kv/a?min_index=1000&wait=5m", nil, "X-Consul-Token", token.SecretID)
		if took := time.Since(began); w.Code != 403 || took != time.Minute {
			t.Errorf("a read that waits for a revision got %d after %v", w.Code, took)
		}
		for _, suffix := range []string{"", "/clone"} {
			if w := ask(t, s, "PUT", "/v1/acl/token/"+token.AccessorID+suffix, `{"ExpirationTTL": "1h"}`, "X-Consul-Token", s.root); w.Code != 403 {
				t.Errorf("PUT of the expired token%s: %d %s", suffix, w.Code, w.Body)
			}
		}
	})
}

func TestBlockingQuery_EndsWhenTokenLosesRoutePermission(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newGuarded(t)
		s.n.waits = true
		secret, accessor := s.token(`acl = "read"`)
		target, response := fmt.Sprint("/v1/acl/tokens?wait=5m&index=", s.n.revision), make(chan *httptest.ResponseRecorder)
		go func() { response <- ask(t, s, "GET", target, nil, "X-Consul-Token", secret) }()
		synctest.Wait()
		s.revoke(accessor, "without policies")
		if w := <-response; w.Code != 403 {
			t.Errorf("%d %s", w.Code, w.Body)
		}
	})
}

func TestSnapshotRestore_EndsWhenTokenIsRevoked(t *testing.T) {
	for how := range revocations {
		synctest.Test(t, func(t *testing.T) {
			s := newGuarded(t)
			secret, accessor := s.token(`acl = "write"`)
			s.n.restore = func(snapshotFile io.Reader) (uint64, error) {
				_, err := io.Copy(io.Discard, snapshotFile)
				return 1, err
			}
			body, send := io.Pipe()
			w := httptest.NewRecorder()
			go s.ServeHTTP(w, httptest.NewRequest("PUT", "/v1/snapshot?token="+secret, body))
			synctest.Wait()
			s.revoke(accessor, how)
			send.Close()
			synctest.Wait()
			if w.Code != 403 {
				t.Errorf("%s: %d %s", how, w.Code, w.Body)
			}
		})
	}
}

func TestACLWrite_RejectsUnknownFields(t *testing.T) {
	s := newGuarded(t)
	for _, c := range [][2]string{
		{"token", `{"Site": "east"}`}, {"token", `{"TTL": "1h"}`}, {"token", `{"Sites": [""]}`}, {"token", `{"Rules": "acl = \"read\""}`},
		{"policy", `{"Name": "p", "Datacenter": "dc2"}`}, {"role", `{"Name": "r", "Policy": "p"}`},
	} {
		if w := ask(t, s, "PUT", "/v1/acl/"+c[0], c[1], "X-Consul-Token", s.root); w.Code != 400 {
			t.Errorf("%s %s: %d %s", c[0], c[1], w.Code, w.Body)
		}
	}
	// Clients read a token, modify it, and send all of its fields back.
	secret, accessor := s.token(readAll)
	var token json.RawMessage
	s.json(&token, s.root, "GET", "/v1/acl/token/sha256:"+acl.Hash(secret), "")
	s.json(new(any), s.root, "PUT", "/v1/acl/token/"+accessor, string(token))
}

func TestAuditLog_RecordsOldAndNewValues(t *testing.T) {
	s := newGuarded(t)
	secret, accessor := s.token(readAll)
	var audit bytes.Buffer
	s.cfg.Audit = &audit
	for _, c := range []struct{ method, path, body, want string }{
		{"PUT", "/v1/operator/tls", `{"Nodes": "optional"}`, `"from":null,"to":"optional"`},
		{"PUT", "/v1/acl/token/" + accessor, `{"Description": "old"}`, `"what":"token","from":{"Accessor":"` + accessor + `","Policies":[`},
		{"PUT", "/v1/acl/token/" + accessor, `{"Description": "a\u009bb", "Policies": [{"Name": "global-management"}]}`, `"Description":"a\u009bb","Policies":["` + acl.ManagementPolicy},
		{"DELETE", "/v1/acl/token/" + accessor, "", `"to":null`},
	} {
		audit.Reset()
		s.json(new(any), s.root, c.method, c.path, c.body)
		if got := audit.String(); !strings.Contains(got, c.want) || strings.Contains(got, secret) || strings.Contains(got, acl.Hash(secret)) {
			t.Errorf("%s %s: logged %s, want %s and no secret", c.method, c.path, got, c.want)
		}
	}
}

func TestBulkUpload_EndsWhileIdleWhenTokenIsDeleted(t *testing.T) {
	s := newGuarded(t)
	secret, accessor := s.token(`key_prefix "" { policy = "write" }`)
	server := httptest.NewServer(s)
	defer server.Close()
	conn, err := net.Dial("tcp", server.Listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(s.cfg.BodyTimeout / 2))
	fmt.Fprintf(conn, "PUT /v1/bulk/?token=%s HTTP/1.1\r\nHost: localhost\r\nContent-Length: 1000000\r\n\r\n{\"key\":\"a\"}\n", secret)
	res, err := nethttp.ReadResponse(bufio.NewReader(conn), nil) // the first record is acknowledged
	if err != nil {
		t.Fatal(err)
	}
	s.json(new(any), s.root, "DELETE", "/v1/acl/token/"+accessor, "")
	for lines := bufio.NewScanner(res.Body); lines.Scan(); {
		if strings.Contains(lines.Text(), codeForbidden) {
			return
		}
	}
	t.Error("the upload did not fail with forbidden")
}

func TestJobs_HideKeysThatTheTokenMayNotRead(t *testing.T) {
	s := newGuarded(t)
	s.n.jobs = FakeJobs{all: []command.Job{
		{ID: "open", From: command.Endpoint{Prefix: "shop/prices/"}, Keys: []string{"apple"}},
		{
			ID: "closed", From: command.Endpoint{Prefix: "vault/"}, Keys: []string{"pin"},
			State: command.JobFailed, Problem: "vault/pin is too large", Counts: command.JobCounts{Bytes: 4711},
		},
	}}
	monitor, _ := s.token(shopReader + ` operator = "read"`)
	body := ask(t, s, "GET", "/v1/jobs", nil, "X-Consul-Token", monitor).Body.String()
	for text, want := range map[string]bool{"apple": true, "closed": true, "failed": true, "vault": false, "pin": false, "4711": false} {
		if strings.Contains(body, text) != want {
			t.Errorf("contains %q is not %v: %s", text, want, body)
		}
	}
}

// A client that gets only a part of a transaction must learn of that from the same response.
func TestChanges_ReportsARightThatWasLostWhileWaiting(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newGuarded(t)
		s.n.waits = true
		secret, accessor := s.token(readAll)
		target, answer := fmt.Sprint("/v1/changes/?wait=5m&from=", s.n.revision+1), make(chan *httptest.ResponseRecorder)
		go func() { answer <- ask(t, s, "GET", target, nil, "X-Consul-Token", secret) }()
		synctest.Wait()
		s.revoke(accessor, "without policies")
		put(s.n, "a", "new")
		if w := <-answer; w.Code != 200 || w.Header().Get(headerFiltered) != "true" {
			t.Errorf("status %d, headers %v", w.Code, w.Header())
		}
	})
}
