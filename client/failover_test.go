package client

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// codesByMeaning classifies every error code that a node can return.
var codesByMeaning = map[string]string{
	// Nothing was done, and another node may succeed.
	"elsewhere": `no_leader not_leader stopping fenced busy too_stale revision_not_reached history_away damaged diverged
		behind paused not_ready ahead went_back stale_epoch removed wrong_cluster wrong_identity wrong_certificate tls_required
		command_level too_many_requests too_many_connections request_stalled outside_subset not_on_edge`,
	// The node failed, and a write may have happened.
	"uncertain": `outcome_unknown peer_failed request_cancelled internal`,
	// Every node would respond in the same way.
	"final": `invalid_session forbidden session_not_found idempotency_key_reused idempotency_full no_target home_reachable
		plan_changed invalid_archive broken_journal unknown_journal not_journaled no_moment invalid_command answer_too_large not_answered
		data_full quota_exceeded disk_full mirrored invalid_job job_not_found remote_failed not_found compacted not_learner not_stored name_in_use not_home
		bad_request too_large reply_too_large unknown_path unknown_site method_not_allowed no_datacenter acl_disabled changed unconfirmed
		not_a_number out_of_bounds no_ttl key_exists key_locked await_timeout lock_unconfirmed contended issuer_unavailable unknown_edge edge_unreachable
		schema_violation invalid_rollout rollout_not_found rollout_conflict`,
}

func TestFailover_ClassifiesEveryErrorCode(t *testing.T) {
	classified := map[string]bool{}
	for _, codes := range codesByMeaning {
		for code := range strings.FieldsSeq(codes) {
			classified[code] = true
		}
	}
	declaration := regexp.MustCompile(`(?:sentinel\(|\b[cC]ode[A-Z]\w* += |\bCode: )"([a-z_]+)"`)
	declared := map[string]bool{}
	for _, pattern := range []string{"../command/*.go", "../http/*.go", "../feature/*/*.go"} {
		files, _ := filepath.Glob(pattern)
		for _, file := range files {
			source, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			for _, m := range declaration.FindAllSubmatch(source, -1) {
				code := string(m[1])
				if !strings.HasSuffix(file, "_test.go") {
					declared[code] = true
					if !classified[code] {
						t.Errorf("%s declares %q: add it to codesByMeaning, and to failures unless it is final or has a command.Class", file, code)
					}
				}
			}
		}
	}
	for code := range classified {
		if !declared[code] {
			t.Errorf("no node returns %q", code)
		}
	}
}

// twoNodes returns a client of the fake nodes a and b, and a string that records the order in which
// they receive requests.
func twoNodes(t *testing.T, a, b http.HandlerFunc) (*Client, *string) {
	asked := new(string)
	return scripted(func(w http.ResponseWriter, r *http.Request) error {
		if r.Body == nil {
			r.Body = http.NoBody
		}
		*asked += r.Host[:1]
		if r.Host == "a:1" {
			a(w, r)
		} else {
			b(w, r)
		}
		return nil
	}).client(t), asked
}

// healthy responds to reads and writes of a key.
func healthy(w http.ResponseWriter, r *http.Request) {
	if r.Method == http.MethodGet {
		_, _ = io.WriteString(w, `[{"Key":"k"}]`)
	} else {
		_, _ = io.WriteString(w, "true")
	}
}

// rejectPlain responds with a plain-text error, like a proxy or a node that has not parsed the
// request.
func rejectPlain(status int, code string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		if code != "" {
			w.Header().Set("X-Holdfast-Error", code)
		}
		http.Error(w, "not now", status)
	}
}

func TestFailover_FollowsTheMeaningOfTheResponse(t *testing.T) {
	type response struct {
		meaning string
		handler http.HandlerFunc
	}
	responses := map[string]response{
		"connection limit":  {"elsewhere", rejectPlain(503, "too_many_connections")},
		"node cannot start": {"elsewhere", rejectPlain(503, "not_ready")},
		"proxy 429":         {"elsewhere", rejectPlain(429, "")},
		"503 of a new code": {"uncertain", reject(503, "not_invented_yet", "no")},
	}
	for meaning, codes := range codesByMeaning {
		for code := range strings.FieldsSeq(codes) {
			responses[code] = response{meaning, reject(500, code, "no")}
		}
	}
	responses["unknown_path"] = response{"older", reject(404, "unknown_path", "no")}
	responses["method_not_allowed"] = response{"older", reject(405, "method_not_allowed", "no")}
	// want lists the nodes that two consecutive calls should contact.
	want := map[string]struct{ read, write, once string }{
		"elsewhere": {"ab,b", "ab,b", "ab,b"},
		"uncertain": {"ab,b", "a,b", "ab,b"},
		"older":     {"ab,ab", "ab,ab", "ab,ab"},
		"final":     {"a,a", "a,a", "a,a"},
	}
	for name, r := range responses {
		synctest.Test(t, func(t *testing.T) {
			check := func(kind, want string, call func(*Client) error) {
				c, asked := twoNodes(t, r.handler, healthy)
				err := call(c)
				if answered := strings.HasSuffix(*asked, "b"); answered != (err == nil) {
					t.Errorf("%s, %s: %v after asking %s", name, kind, err, *asked)
				}
				*asked += ","
				_ = call(c)
				if *asked != want {
					t.Errorf("%s, %s: asked %s, want %s", name, kind, *asked, want)
				}
			}
			check("read", want[r.meaning].read, func(c *Client) error { _, _, err := c.Get(t.Context(), "k"); return err })
			check("write", want[r.meaning].write, func(c *Client) error { _, _, err := c.Put(t.Context(), "k", nil); return err })
			check("idempotent write", want[r.meaning].once, func(c *Client) error { _, _, err := c.Put(t.Context(), "k", nil, Once()); return err })
		})
	}
}

func TestFailover_TreatsADryRunAsARead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, asked := twoNodes(t, reject(500, "internal", "no"), func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, `{"Unchecked":"b"}`) })
		plan, err := DryRun(t.Context(), func(ctx context.Context) error { _, err := c.delete(ctx, "/v1/kv/k"); return err })
		if err != nil || plan.Unchecked != "b" || *asked != "ab" {
			t.Errorf("got %+v, %v after asking %s", plan, err, *asked)
		}
	})
}

func TestFailover_IdempotentWriteStopsWhenEveryNodeFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, asked := twoNodes(t, reject(500, "internal", "no"), reject(500, "internal", "no"))
		if _, _, err := c.Put(t.Context(), "k", nil, Once()); !mayHaveHappened(err) || *asked != "ab" {
			t.Errorf("got %v after asking %s", err, *asked)
		}
	})
}

func TestFailover_CallsAboutOneNodeStayWithIt(t *testing.T) {
	c, asked := twoNodes(t, reject(503, "not_ready", "no"), healthy)
	ctx := t.Context()
	_, _, self := c.Self(ctx)
	_, _, status := c.ReplicaStatus(ctx)
	_, _, metrics := c.Metrics(ctx)
	for _, err := range []error{self, status, metrics, c.Ready(ctx)} {
		if !errors.Is(err, command.ErrNotReady) || *asked != "aaaa" {
			t.Errorf("got %v after asking %s", err, *asked)
		}
	}

	c, asked = twoNodes(t, reject(503, "paused", "no"), healthy)
	_, _, _ = c.PauseReplica(ctx)
	_, _, _ = c.Put(ctx, "k", nil)
	_, _, _ = c.ResumeReplica(ctx)
	if *asked != "a"+"ab"+"a" {
		t.Errorf("pause, write and resume asked %s", *asked)
	}
}

func TestFailover_LeavesANodeWhoseStreamFails(t *testing.T) {
	for name, tc := range map[string]struct {
		body string
		call func(context.Context, *Client) error
	}{
		"export": {`[{"key":"k"},`, func(ctx context.Context, c *Client) error {
			_, err := c.Export(ctx, "", func(Pair) error { return nil })
			return err
		}},
		"undo": {`{"Summary":{},"Errors":[{"error":"stopping"}]}`, func(ctx context.Context, c *Client) error {
			_, _, err := c.Undo(ctx, "", UndoOptions{Revision: 1})
			return err
		}},
		"snapshot": {"part", func(ctx context.Context, c *Client) error {
			r, _, err := c.Snapshot(ctx)
			if err != nil {
				t.Fatal(err)
			}
			defer r.Close()
			_, err = io.ReadAll(r)
			return err
		}},
	} {
		good := serve(t, healthy)
		c := connect(t, serve(t, func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Length", "1000")
			_, _ = io.WriteString(w, tc.body)
		}), good)
		if err := tc.call(t.Context(), c); err == nil {
			t.Errorf("%s: no error", name)
		}
		if _, meta, err := c.Put(t.Context(), "k", nil); err != nil || meta.Address != good {
			t.Errorf("after the %s: %v", name, err)
		}
	}
}

func TestRestore_SkipsAProxyWithoutItsNode(t *testing.T) {
	c, asked := twoNodes(t, rejectPlain(502, ""), healthy)
	if _, err := c.Restore(t.Context(), strings.NewReader("archive")); err != nil || *asked != "abb" {
		t.Errorf("got %v after asking %s", err, *asked)
	}
}

func TestImport_SendsOnlyTheRestToTheNextNode(t *testing.T) {
	var rest []byte
	c, _ := twoNodes(t, respondWith(`{"Done":1,"Errors":[{"error":"no_leader","status":500}]}`), func(w http.ResponseWriter, r *http.Request) {
		rest, _ = io.ReadAll(r.Body)
		_, _ = fmt.Fprintf(w, `{"Done":%d,"Errors":[]}`, strings.Count(string(rest), "\n"))
	})
	done, err := c.Import(t.Context(), func(yield func(Pair, error) bool) {
		_ = yield(Pair{Key: "first"}, nil) && yield(Pair{Key: "second"}, nil)
	}, ImportOptions{})
	if err != nil || done.Records != 2 || strings.Contains(string(rest), "first") {
		t.Errorf("got %+v, %v; the second node received %s", done, err, rest)
	}
}

func TestPut_WaitsForRetryAfterWithinTheTimeout(t *testing.T) {
	for rejections, want := range map[int]time.Duration{4: 4 * time.Second, 1000: 14 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			left := rejections
			h := func(w http.ResponseWriter, r *http.Request) {
				if left--; left < 0 {
					respondWith("true")(w, r)
					return
				}
				w.Header().Set("Retry-After", "2")
				reject(429, codeTooManyRequests, "no")(w, r)
			}
			c, _ := twoNodes(t, h, h)
			began := time.Now()
			if _, _, err := c.Put(t.Context(), "a", nil); time.Since(began) != want || hasCode(err, codeTooManyRequests) != (left > 0) {
				t.Errorf("with %d rejections, got %v after %v", rejections, err, time.Since(began))
			}
		})
	}
}

func TestWatchAndSession_OutlastARateLimit(t *testing.T) {
	for name, limit := range map[string]http.HandlerFunc{"node": reject(429, "too_many_requests", "no"), "proxy": rejectPlain(429, "")} {
		// limited rejects the second to fifth request.
		limited := func(t *testing.T, body string) *Client {
			requests := 0
			h := func(w http.ResponseWriter, r *http.Request) {
				if requests++; requests >= 2 && requests <= 5 {
					limit(w, r)
				} else {
					_, _ = io.WriteString(w, body)
				}
			}
			c, _ := twoNodes(t, h, h)
			return c
		}
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			events := 0
			if err := limited(t, putEvent("1.0", 1)).Watch(ctx, "", Start{}, func(Event) error {
				if events++; events == 2 {
					return errEnough
				}
				return nil
			}); !errors.Is(err, errEnough) {
				t.Errorf("watch, limited by a %s: %v", name, err)
			}
			if err := limited(t, `[{"ID":"s"}]`).renewPeriodically(ctx, "s", "", 15*time.Second, time.Now(), func(time.Time) {}); err != nil {
				t.Errorf("session, limited by a %s: %v", name, err)
			}
		})
	}
}

func TestDiscover_ForgetsConnectionsOfRemovedNodes(t *testing.T) {
	c := connect(t, "a:1")
	for i := range 10 {
		s, _ := parseServer(c.given, fmt.Sprint("b:", i+1))
		c.setServers([]server{s})
		c.shared.pool(&s, false, "", firstRootSite)
	}
	if n := len(c.shared.pools); n != 1 {
		t.Errorf("%d connection pools for one discovered node", n)
	}
}
