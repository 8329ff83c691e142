package http

import (
	"bytes"
	"fmt"
	"io"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/provenance"
)

// revocations maps each way of revoking a token to the method and body of the request that does it.
var revocations = map[string][2]string{
	"deleted":          {"DELETE", ""},
	"without policies": {"PUT", `{}`},
	"bound elsewhere":  {"PUT", `{"Sites": ["east"], "Policies": [{"Name": "global-management"}]}`},
}

func (s *guarded) revoke(accessor, how string) {
	s.t.Helper()
	s.json(new(any), s.root, revocations[how][0], "/v1/acl/token/"+accessor, revocations[how][1])
}

const readAll = `key_prefix "" { policy = "read" }`

// A stream whose client lags slightly never goes idle, so it must also check its token between
// events.
func TestFeed_StopsSendingWhenTokenIsRevoked(t *testing.T) {
	for how := range revocations {
		synctest.Test(t, func(t *testing.T) {
			s := newGuarded(t)
			s.n.waits = true
			secret, accessor := s.token(readAll)
			p := follow(t, s.Server, "", "X-Consul-Token", secret)
			defer p.close()
			p.mu.Lock()
			p.held = make(chan struct{})
			p.mu.Unlock()
			put(s.n, "before", "v")
			synctest.Wait()
			s.revoke(accessor, how)
			put(s.n, "after", "v")
			synctest.Wait()
			p.release()
			if got := fmt.Sprint(p.take()); !strings.Contains(got, "before") || strings.Contains(got, "after") {
				t.Errorf("%s: %s", how, got)
			}
			if p.ended() != (how != "without policies") {
				t.Errorf("%s: ended is %v", how, p.ended())
			}
		})
	}
}

func TestWaitingRequests_EndWhenTokenExpires(t *testing.T) {
	for _, path := range []string{"/v1/kv/a?index=2&wait=5m", "/v1/changes/?from=1&wait=5m", "/v1/changes/?stream"} {
		synctest.Test(t, func(t *testing.T) {
			s := newGuarded(t)
			s.n.waits = true
			var token tokenReply
			s.json(&token, s.root, "PUT", "/v1/acl/token", `{"ExpirationTTL": "70s", "Policies": [{"Name": "global-management"}]}`)
			began := time.Now()
			w := ask(t, s, "GET", path, nil, "X-Consul-Token", token.SecretID)
			if took := time.Since(began); took != 70*time.Second || (w.Code != 403 && !strings.HasSuffix(path, "stream")) {
				t.Errorf("%s: %d after %v", path, w.Code, took)
			}
		})
	}
}

// A read may wait minutes for a revision. The token's permissions at the end of the wait apply.
func TestRead_IsAuthorizedAgainAfterWaiting(t *testing.T) {
	for how := range revocations {
		for _, path := range []string{"/v1/kv/a?min_index=", "/v1/kv/?recurse&rev=", "/v1/bulk/?rev=", "/v1/history/a?min_index="} {
			synctest.Test(t, func(t *testing.T) {
				s := newGuarded(t)
				s.n.waits = true
				secret, accessor := s.token(readAll)
				target, answer := fmt.Sprint(path, s.n.revision+2, "&wait=5m"), make(chan *httptest.ResponseRecorder)
				go func() { answer <- ask(t, s, "GET", target, nil, "X-Consul-Token", secret) }()
				synctest.Wait()
				s.revoke(accessor, how)
				put(s.n, "a", "new")
				if w := <-answer; w.Code >= 500 || strings.Contains(w.Body.String(), "bmV3") {
					t.Errorf("%s, %s: %d %s", how, path, w.Code, w.Body)
				}
			})
		}
	}
}

// The handler of a transaction reads the state before it proposes the transaction, and ignores
// errors from that read. A token that was rejected during the read must be rejected again at the
// proposal.
func TestGuard_KeepsRejectingTokenWithinRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newGuarded(t)
		secret, accessor := s.token(readAll)
		body, send := io.Pipe()
		r, w := httptest.NewRequest("PUT", "/v1/txn?token="+secret, body), httptest.NewRecorder()
		go s.ServeHTTP(w, r)
		synctest.Wait()
		s.revoke(accessor, "bound elsewhere")
		fmt.Fprint(send, `[{"KV": {"Verb": "set", "Key": "a"}}, {"KV": {"Verb": "get", "Key": "a"}}]`)
		send.Close()
		synctest.Wait()
		if w.Code != 403 {
			t.Errorf("%d %s", w.Code, w.Body)
		}
	})
}

func TestGuard_HidesPastRevisionsOfHiddenPrefix(t *testing.T) {
	s := newGuarded(t)
	put(s.n, "other/1", "v")
	put(s.n, "app/1", "v")
	lastWrite := fmt.Sprint(s.n.revision)
	team, _ := s.token(`key_prefix "app/" { policy = "read" }`)
	for _, folder := range []string{"other/", "none/"} {
		w := ask(t, s, "GET", fmt.Sprint("/v1/kv/", folder, "?keys&rev=", s.n.revision), nil, "X-Consul-Token", team)
		want(t, w, 404, "")
		wantHeaders(t, w, "X-Consul-Index", lastWrite)
	}
}

func TestAuditLog_NamesTokensByAccessorOnly(t *testing.T) {
	s := newGuarded(t)
	secret, accessor := s.token(`key "a" { policy = "write" }`)
	var audit bytes.Buffer
	s.cfg.Audit = &audit
	logged := func(what, text string) {
		t.Helper()
		if got := audit.String(); !strings.Contains(got, text) || strings.Contains(got, secret) {
			t.Errorf("%s: %q, want %s and no secret", what, got, text)
		}
		audit.Reset()
	}
	for _, method := range []string{"GET", "PUT", "DELETE"} {
		ask(t, s, method, "/v1/acl/token/"+secret, "{}", "X-Consul-Token", s.root)
		logged("a secret in the place of an accessor", "/v1/acl/token/")
	}
	ask(t, s, "PUT", "/v1/bulk/", `{"key":"a"}{"key":"b"}`, "X-Consul-Token", secret)
	logged("an upload that is refused halfway", `"status":403`)
	s.revoke(accessor, "bound elsewhere")
	logged("a token that is changed", "/v1/acl/token/"+accessor)
	ask(t, s, "GET", "/v1/kv/a", nil, "X-Consul-Token", secret)
	logged("a token that is used where it does not hold", accessor)
}

func TestAuditLog_RecordsLoginsAndCreatedObjects(t *testing.T) {
	s := newGuarded(t)
	secret, _ := s.token(readAll)
	var audit bytes.Buffer
	s.cfg.Audit = &audit
	for i, path := range []string{"/v1/kv/a", "/v1/kv/a", "/v1/acl/token/self"} {
		ask(t, s, "GET", path, nil, "X-Consul-Token", secret)
		if strings.Contains(audit.String(), `"login":true`) != (i != 1) {
			t.Errorf("request %d: %q", i, &audit)
		}
		audit.Reset()
	}
	for _, kind := range []string{"token", "policy", "role"} {
		var made struct{ ID, AccessorID string }
		s.json(&made, s.root, "PUT", "/v1/acl/"+kind, `{"Name": "n", "Description": "n"}`)
		if !strings.Contains(audit.String(), `{"id":"`+made.ID+made.AccessorID+`","name":"n"}`) {
			t.Errorf("%s: %s", kind, &audit)
		}
	}
}

func TestSnapshot_FailsWhenTokenIsRevoked(t *testing.T) {
	for how := range revocations {
		s := newGuarded(t)
		secret, accessor := s.token(readAll + ` acl = "write"`)
		var before, after error
		s.n.snapshotFile = func(begin func(uint64) io.Writer) error {
			w := begin(1)
			_, before = w.Write([]byte("a"))
			s.revoke(accessor, how)
			_, after = w.Write([]byte("a"))
			return nil
		}
		ask(t, s, "GET", "/v1/snapshot", nil, "X-Consul-Token", secret)
		if before != nil || after == nil {
			t.Errorf("%s: before %v, after %v", how, before, after)
		}
	}
}

func TestPermissionDenied_NamesMissingRuleInPlainText(t *testing.T) {
	if w := ask(t, newGuarded(t), "GET", "/v1/kv/a", nil); !strings.Contains(w.Body.String(), `key "a" { policy = "read" }`) {
		t.Error(w.Body)
	}
}

func TestGuard_NamesTheExpiryOfATokenAndTheNodesTime(t *testing.T) {
	s := newGuarded(t)
	var token tokenReply
	s.json(&token, s.root, "PUT", "/v1/acl/token", `{"ExpirationTTL": "1h"}`)
	s.tokens.Now = func() time.Time { return time.Date(2200, 1, 1, 0, 0, 0, 0, time.UTC) }
	times := "the token expired at " + token.ExpirationTime.UTC().Format(time.RFC3339) + ", and this node's time is 2200-01-01T00:00:00Z"
	for accept, text := range map[string]string{"*/*": "ACL not found (", "application/json": `"message":"ACL not found","hint":"`} {
		wantCode(t, accept, ask(t, s, "GET", "/v1/kv/a", nil, "X-Consul-Token", token.SecretID, "Accept", accept), 403, text+times)
	}
}

func TestServer_EnforcesTokensWithoutFeatures(t *testing.T) {
	full := newGuarded(t)
	core := New(Config{ACL: full.cfg.ACL}, full.n)
	for secret, status := range map[string]int{"": 403, NewUUID(): 403, full.root: 200} {
		if w := ask(t, core, "PUT", "/v1/kv/a", "v", "X-Consul-Token", secret); w.Code != status {
			t.Errorf("a direct write gets %d, want %d", w.Code, status)
		}
		_, err := core.Authorize(t.Context(), &provenance.Forwarded{Command: &command.Put{Key: "a"}, Proof: &provenance.Proof{Secret: secret}})
		if (err == nil) != (status == 200) {
			t.Errorf("a forwarded write gets %v, want the status %d", err, status)
		}
	}
}
