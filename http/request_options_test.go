package http

import (
	"cmp"
	"context"
	"io"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

// Abbreviations for promisesOfRoutes.
const (
	boundedRead  = "consistent max_stale min_index X-Holdfast-Min-Index "
	blockingRead = boundedRead + "index "
	waitingWrite = "await journaled "
	ofConsul     = "~consistent ~index"
	undoOptions  = waitingWrite + "index at rev change author first_rev last_rev since until "
)

// promisesOfRoutes lists the options that each route accepts. It covers only options that ask for a
// guarantee, such as a condition or a wait. A route must reject such an option unless it is listed
// here. The route must also read each listed option, unless a ~ marks the option as needing no
// action on that route.
var promisesOfRoutes = map[string]string{
	"GET /v1/kv/*key":    blockingRead + "rev limit ~after before reverse ~If-Match",
	"PUT /v1/kv/*key":    waitingWrite + "cas flags acquire release ttl incr min max renew ~strict If-Match If-None-Match Idempotency-Key",
	"DELETE /v1/kv/*key": waitingWrite + "cas ~flags ~strict If-Match If-None-Match Idempotency-Key",
	"PUT /v1/txn":        waitingWrite + "Idempotency-Key",
	"PUT /v1/copy":       waitingWrite,
	"POST /v1/plan/keys": "",
	"PUT /v1/move":       waitingWrite,

	"GET /v1/search/*prefix":  blockingRead + "rev limit ~after ~before ~reverse",
	"GET /v1/locks/*prefix":   blockingRead,
	"GET /v1/bulk/*prefix":    blockingRead + "rev",
	"PUT /v1/bulk/*prefix":    waitingWrite,
	"PUT /v1/deploy/*prefix":  waitingWrite + "cas Idempotency-Key",
	"GET /v1/history/*key":    blockingRead + "from to limit",
	"GET /v1/changes/*prefix": blockingRead + "from to limit ~stream init progress",
	"POST /v1/syntax/yaml":    "",

	"PUT /v1/lock/*key":           "",
	"POST /v1/lock/*key":          "",
	"DELETE /v1/lock-queue/*key":  "",
	"DELETE /v1/lock/*key":        "",
	"PUT /v1/session/create":      waitingWrite + "Idempotency-Key",
	"PUT /v1/session/destroy/*id": waitingWrite + "~Idempotency-Key",
	"PUT /v1/session/revoke/*id":  waitingWrite + "~Idempotency-Key",
	"PUT /v1/session/renew/*id":   "~Idempotency-Key",
	"GET /v1/session/info/*id":    blockingRead,
	"GET /v1/session/list":        blockingRead,
	"GET /v1/session/node/*name":  blockingRead,

	"GET /v1/revision":         boundedRead + "at",
	"GET /v1/undo/*prefix":     undoOptions + boundedRead,
	"PUT /v1/undo/*prefix":     undoOptions,
	"POST /v1/restore/*prefix": waitingWrite + "index author first_rev last_rev",
	"PUT /v1/restore/*prefix":  waitingWrite + "index author first_rev last_rev",
	"GET /v1/snapshot":         boundedRead + "~index",
	"PUT /v1/snapshot":         "",

	"GET /v1/journal/changes":            "after",
	"GET /v1/journal/base":               "rev after",
	"GET /v1/journals":                   boundedRead,
	"PUT /v1/journal/state/*name":        "",
	"DELETE /v1/journal/state/*name":     "",
	"GET /v1/backup":                     boundedRead,
	"PUT /v1/backup":                     "cas Idempotency-Key",
	"DELETE /v1/backup":                  "cas Idempotency-Key",
	"PUT /v1/backup/required/*prefix":    "cas",
	"DELETE /v1/backup/required/*prefix": "",
	"POST /v1/journaled/*prefix":         "",
	"GET /v1/report/*prefix":             "",
	"PUT /v1/report/*prefix":             "",
	"DELETE /v1/backup/losses/*name":     "",

	"GET /v1/jobs":             boundedRead,
	"POST /v1/jobs":            "",
	"GET /v1/jobs/:id":         boundedRead,
	"DELETE /v1/jobs/:id":      "",
	"GET /v1/jobs/:id/results": boundedRead + "~after",
	"PUT /v1/jobs/:id/pause":   "",
	"PUT /v1/jobs/:id/resume":  "",
	"PUT /v1/jobs/:id/switch":  "",

	"GET /v1/rollouts":              boundedRead,
	"POST /v1/rollouts":             "",
	"POST /v1/rollouts/plan":        "",
	"GET /v1/rollouts/:id":          boundedRead,
	"DELETE /v1/rollouts/:id":       "",
	"PUT /v1/rollouts/:id/pause":    "",
	"PUT /v1/rollouts/:id/resume":   "",
	"PUT /v1/rollouts/:id/approve":  "",
	"PUT /v1/rollouts/:id/rollback": "",

	"GET /v1/mirrors":        boundedRead,
	"DELETE /v1/mirrors/*id": "",
	"POST /v1/transfer":      "",

	"PUT /v1/acl/bootstrap":           waitingWrite,
	"GET /v1/acl/replication":         ofConsul,
	"POST /v1/internal/acl/authorize": "",
	"GET /v1/acl/tokens":              blockingRead,
	"GET /v1/acl/token/*id":           blockingRead,
	"PUT /v1/acl/token/*id":           waitingWrite + "cas",
	"DELETE /v1/acl/token/*id":        waitingWrite + "cas",
	"GET /v1/acl/policies":            blockingRead,
	"GET /v1/acl/policy/*id":          blockingRead,
	"PUT /v1/acl/policy/*id":          waitingWrite + "cas",
	"DELETE /v1/acl/policy/*id":       waitingWrite + "cas",
	"GET /v1/acl/roles":               blockingRead,
	"GET /v1/acl/role/*id":            blockingRead,
	"PUT /v1/acl/role/*id":            waitingWrite + "cas",
	"DELETE /v1/acl/role/*id":         waitingWrite + "cas",

	"GET /v1/acl/auth-methods":         blockingRead,
	"GET /v1/acl/auth-method/*name":    blockingRead,
	"PUT /v1/acl/auth-method/*name":    waitingWrite + "cas",
	"DELETE /v1/acl/auth-method/*name": waitingWrite + "cas",
	"GET /v1/acl/binding-rules":        blockingRead,
	"GET /v1/acl/binding-rule/*id":     blockingRead,
	"PUT /v1/acl/binding-rule/*id":     waitingWrite + "cas",
	"DELETE /v1/acl/binding-rule/*id":  waitingWrite + "cas",
	"POST /v1/acl/login":               "",
	"POST /v1/acl/logout":              "",

	"GET /v1/status/leader":                    ofConsul,
	"GET /v1/status/peers":                     ofConsul,
	"GET /v1/agent/self":                       ofConsul,
	"GET /v1/agent/members":                    ofConsul,
	"GET /v1/catalog/datacenters":              ofConsul,
	"GET /v1/catalog/services":                 blockingRead,
	"GET /v1/operator/autopilot/health":        ofConsul,
	"GET /v1/operator/autopilot/state":         ofConsul,
	"GET /v1/operator/autopilot/configuration": boundedRead + "~index",
	"PUT /v1/operator/autopilot/configuration": "cas Idempotency-Key",
	"GET /v1/operator/raft/configuration":      boundedRead + "~index",
	"DELETE /v1/operator/raft/peer":            "",
	"POST /v1/operator/raft/transfer-leader":   "",
	"GET /v1/operator/lost-security":           boundedRead,
	"DELETE /v1/operator/lost-security":        "cas",
	"DELETE /v1/operator/fenced/*name":         "",
	"POST /v1/operator/lock-pause":             "",
	"POST /v1/operator/compact":                "rev",
	"POST /v1/operator/advance-revision":       "after",
	"GET /v1/operator/diagnostics":             "",
	"GET /v1/operator/recovery":                "",
	"PUT /v1/operator/recovery/secret":         "",
	"PUT /v1/operator/recovery/reclaim":        "",
	"POST /v1/operator/promote-site":           "",
	"GET /v1/operator/readmissions":            boundedRead,
	"PUT /v1/operator/readmissions":            "",
	"DELETE /v1/operator/readmissions/*name":   "",
	"GET /v1/operator/lockouts":                boundedRead,
	"PUT /v1/operator/lockouts":                "",
	"DELETE /v1/operator/lockouts/*name":       "",
	"GET /v1/operator/join-tokens":             boundedRead,
	"PUT /v1/operator/join-tokens":             "",
	"DELETE /v1/operator/join-tokens/*id":      "",
	"GET /v1/acl/mode":                         boundedRead,
	"PUT /v1/acl/mode":                         "",
	"GET /v1/operator/tls":                     boundedRead + "~index",
	"PUT /v1/operator/tls":                     "Idempotency-Key",

	"GET /v1/site-labels":            boundedRead,
	"GET /v1/site-policies":          boundedRead,
	"GET /v1/usage":                  "",
	"GET /v1/quotas":                 boundedRead,
	"PUT /v1/quotas/*prefix":         "cas",
	"DELETE /v1/quotas/*prefix":      "cas",
	"GET /v1/schemas":                boundedRead,
	"GET /v1/schemas-for/*prefix":    boundedRead,
	"PUT /v1/schemas/*prefix":        "cas",
	"DELETE /v1/schemas/*prefix":     "cas",
	"POST /v1/schema-check/*prefix":  "~after",
	"POST /v1/validate/*prefix":      "",
	"PUT /v1/site-labels/*name":      "",
	"PUT /v1/site-policies/*name":    "cas ~dry_run",
	"DELETE /v1/site-policies/*name": "cas ~dry_run",

	"GET /v1/sites":               blockingRead,
	"GET /v1/sites/:name/applied": "index",
	"GET /v1/agent/traffic":       "",
	"GET /v1/conditions":          "",
	"GET /v1/lag":                 "",
	"GET /v1/replica/status":      "",
	"PUT /v1/replica/pause":       "~Idempotency-Key",
	"PUT /v1/replica/resume":      "~Idempotency-Key",
	"GET /v1/replicas":            boundedRead,
	"GET /v1/edges":               boundedRead,
	"GET /v1/edges/:name/reach":   "",
	"GET /v1/edges/:name/status":  "",
	"GET /v1/edges/:name/log":     "~limit",
	"DELETE /v1/edges/*name":      "",

	"GET /v1/edges/:name/set-aside":            "",
	"GET /v1/edges/:name/set-aside/:id":        "~from",
	"PUT /v1/edges/:name/set-aside/:id/delete": "",
	"PUT /v1/edges/:name/set-aside/:id/settle": "",

	"GET /v1/multiplex":    "",
	"GET /v1/openapi.json": "not checked",
	"GET /healthz":         "not checked",
	"GET /readyz":          "not checked",
	"GET /metrics":         "not checked",
	"GET /":                "not checked",
	"GET /ui/*file":        "not checked",
}

// stubBackups confirms every revision for the first journal.
type stubBackups struct {
	Backup
	awaited *uint64
}

func (b stubBackups) AwaitJournals(_ context.Context, names []string, _ int, revision uint64, _ time.Duration) []string {
	*b.awaited = revision
	return names[:1]
}

func TestParams_EachHasOneRuleForOtherRoutes(t *testing.T) {
	if numParams > 64 {
		t.Fatal("the parameters no longer fit into a set")
	}
	for p := range numParams {
		rules := slices.DeleteFunc([]Params{paramsAlwaysChecked, paramsCheckedOnReads, paramsCheckedOnWrites, paramsHarmless}, func(s Params) bool { return !s.has(p) })
		if len(rules) != 1 {
			t.Errorf("%s is in %d of the sets in request_options.go, want 1", paramNames[p], len(rules))
		}
	}
}

func TestRoutes_ImplementOrRejectEveryOption(t *testing.T) {
	long.Skip(t)
	served := map[string]bool{}
	for _, rt := range slices.DeleteFunc(routes(), isDerived) {
		name := rt.method + " " + rt.path
		served[name] = true
		declared, ok := promisesOfRoutes[name]
		switch {
		case !ok:
			t.Errorf("%s is not declared in promisesOfRoutes", name)
		case rt.unscoped != (declared == "not checked"):
			t.Errorf("%s: its options are checked: %v, but it is declared as %q", name, !rt.unscoped, declared)
		case !rt.unscoped:
			t.Run(name, func(t *testing.T) { tryOptions(t, rt, strings.Fields(declared)) })
		}
	}
	for name := range promisesOfRoutes {
		if !served[name] {
			t.Errorf("%s is declared and not served", name)
		}
	}
}

// tryOptions sends each option with an invalid value. A route that reads the option then fails with status 400.
func tryOptions(t *testing.T, rt route, declared []string) {
	checked, headers := paramsAlwaysChecked|paramsCheckedOnReads, []string{ifMatch, ifUnmodifiedSince, headerMinIndex}
	if rt.method != "GET" {
		checked, headers = paramsAlwaysChecked|paramsCheckedOnWrites, []string{ifMatch, ifUnmodifiedSince, ifNoneMatch, headerIdempotencyKey}
	}
	askRejected := optionAsker(t, rt) // rejected requests change nothing, so they can share a server
	for _, option := range slices.Concat(paramNames[:], headers) {
		p, isParam := paramsByName[option]
		reads := slices.Contains(declared, option)
		accepts := reads || slices.Contains(declared, "~"+option) || (isParam && !checked.has(p))
		if accepts && !reads {
			if (isParam && rt.rejected.has(p)) || (!isParam && strings.HasPrefix(optionAsker(t, rt)(option).Body.String(), "Unsupported")) {
				t.Errorf("%s is rejected", option)
			}
			continue
		}
		send := askRejected
		if accepts {
			send = optionAsker(t, rt)
		}
		w := send(option)
		body := w.Body.String()
		switch rejected := strings.HasPrefix(body, "Unsupported") && strings.Contains(body, option); {
		case !accepts && (w.Code != 400 || !rejected):
			t.Errorf("%s is not declared, and not rejected: %d %.100s", option, w.Code, body)
		case accepts && (w.Code != 400 || rejected || !strings.Contains(body, cmp.Or(complaints[option], "Invalid "+option))):
			t.Errorf("%s is declared, but its invalid value was not noticed: %d %.100s", option, w.Code, body)
		}
	}
}

// complaints are the messages about invalid options that do not begin with "Invalid" and the option's name.
var complaints = map[string]string{
	"consistent": "Cannot specify ?stale with ?consistent", "acquire": "missing session", "release": "missing session",
	headerMinIndex: "Invalid min_index",
	"incr":         "Unexpected body", "renew": "Unexpected body", "min": "only apply to incr", "max": "only apply to incr",
	"reverse": "only apply to a listing", "progress": "only apply to a stream",
}

// optionAsker starts a server, and returns a function that sends it an otherwise valid request with an option.
func optionAsker(t *testing.T, rt route) func(option string) *httptest.ResponseRecorder {
	s := newGuarded(t)
	if rt.path == bootstrapPath {
		s.n = newFakeNode()
		s.Server = newTestServer(t, s.n, func(c *Config) { c.ACL = s.cfg.ACL })
	}
	s.SetBackup(stubBackups{})
	s.n.snapshotFile = func(func(uint64) io.Writer) error { return nil }
	target := strings.NewReplacer("*key", "a", "*prefix", "a", "*id", NewUUID(), ":id", "j", "*name", "n1", ":name", "home").Replace(rt.path)
	body := cmp.Or(map[string]string{
		"/v1/txn":          `[{"KV": {"Verb": "set", "Key": "a"}}]`,
		"/v1/copy":         `{"From": "a", "To": "b"}`,
		"/v1/move":         `{"From": "a", "To": "b"}`,
		"/v1/acl/mode":     `{"Mode": "deny"}`,
		"/v1/operator/tls": `{"Nodes": "optional"}`,

		"/v1/quotas/*prefix":  `{"MaxKeys": 1}`,
		"/v1/schemas/*prefix": `{"Format": "int"}`,
	}[rt.path], "{}")
	if rt.path == "/v1/deploy/*prefix" {
		target, body = target+"/", `{"Keys": [{"Key": "a"}]}`
	}
	if base, open := rt.base(); open && strings.HasPrefix(base, "/v1/acl/") {
		target, body = base, `{"Name": "x"}`
		if strings.HasSuffix(base, "token") {
			body = "{}"
		}
		const method = `{"Name": "x", "Type": "jwt", "Config": {"JWKSURL": "https://issuer.test", "AllowAnyAudience": true}}`
		if strings.HasSuffix(base, "auth-method") {
			body = method
		} else if strings.HasSuffix(base, "binding-rule") {
			s.json(new(any), s.root, "PUT", "/v1/acl/auth-method", method)
			body = `{"AuthMethod": "x", "BindType": "role", "BindName": "x"}`
		}
		if rt.method != "PUT" {
			var made struct{ ID, AccessorID, Name string }
			s.json(&made, s.root, "PUT", base, body)
			target += "/" + cmp.Or(made.ID, made.AccessorID, made.Name)
		}
	}
	return func(option string) *httptest.ResponseRecorder {
		query, headers := invalidOption(rt, option)
		return ask(t, s, rt.method, target+"?"+query, body, append(headers, "X-Consul-Token", s.root)...)
	}
}

// invalidOption returns the query and the headers that give an option an invalid value.
func invalidOption(rt route, option string) (query string, headers []string) {
	query = option + "="
	switch _, isParam := paramsByName[option]; {
	case !isParam:
		query, headers = "", append(headers, option, "\x7f")
	case option == "consistent":
		query += "&stale"
	case option == "index" || option == "min_index": // an empty value would count as absent
		query += "x"
	case option == "until" && rt.Params.has(ParamUntil):
		query += "&first_rev=1"
	case option == "limit" && rt.fast:
		query += "&recurse"
	}
	if rt.path == "/v1/revision" && option != "at" {
		query += "&at=2026-03-01T14:05:00Z"
	}
	return query, headers
}

func TestPutKey_AcceptsTheExtrasOfConsulClients(t *testing.T) {
	s := newTestServer(t, newFakeNode())
	want(t, ask(t, s, "PUT", "/v1/kv/a?wait=1s&dc=dc1&stale&consistent&index=7&near=_agent&cached&relay-factor=1", "v"), 200, "true")
	want(t, ask(t, s, "PUT", "/v1/kv/a?TTL=10s", nil), 400, "Invalid parameter TTL: names of parameters are case-sensitive")
	if w := ask(t, s, "PUT", "/v1/txn", `[{"KV":{"Verb":"set","Key":"a","TTL":""}}]`); w.Code != 409 {
		t.Errorf("an empty TTL got %d %s", w.Code, w.Body)
	}
	want(t, ask(t, s, "DELETE", "/v1/kv/a?ttl=10s", nil), 400, `Unsupported parameter "ttl": DELETE /v1/kv does not implement it`)
	want(t, ask(t, s, "PUT", "/v1/kv/a?cas=1&cas=0", "v"), 400, "Invalid cas: it is given more than once, with different values")
}

func TestRead_RejectsAMisspelledGuarantee(t *testing.T) {
	n := newFakeNode()
	put(n, "a", "v")
	s := newTestServer(t, n)
	for wrong, right := range map[string]string{"max-stale=1s": "max_stale", "maxStale=1s": "max_stale", "min-index=1": "min_index", "Consistent": "consistent", "REV=1": "rev", "consistant": "consistent"} {
		wantCode(t, wrong, ask(t, s, "GET", "/v1/kv/a?"+wrong, nil, "Accept", "application/json"), 400, "write "+right)
	}
	wantCode(t, "a write", ask(t, s, "PUT", "/v1/kv/a?journalled=backup", "w"), 400, "misspelled")
	wantCode(t, "a transaction", ask(t, s, "PUT", "/v1/txn?max-stale=1s", `[{"KV":{"Verb":"get","Key":"a"}}]`), 400, "misspelled")
	want(t, ask(t, s, "GET", "/v1/kv/a?raw&max_stale=1h&cached&near=_agent&filter=x&node-meta=a:b&hash=1&_=17", nil), 200, "v")
}

func TestGetKey_HonoursIfMatch(t *testing.T) {
	n := newFakeNode()
	put(n, "a", "v")
	s := newTestServer(t, n)
	want(t, ask(t, s, "GET", "/v1/kv/a?raw", nil, ifMatch, `"1"`), 200, "v")
	want(t, ask(t, s, "GET", "/v1/kv/a?raw", nil, ifMatch, `"2"`), 412, "")
	want(t, ask(t, s, "GET", "/v1/kv/b?raw", nil, ifMatch, "*"), 412, "")
}

func TestReads_BlockOnIndex(t *testing.T) {
	for _, path := range []string{"/v1/history/a?", "/v1/bulk/?", "/v1/locks/?", "/v1/search/?q=v&", "/v1/changes/?from=1&"} {
		synctest.Test(t, func(t *testing.T) {
			n := newFakeNode()
			put(n, "a", "v")
			done := make(chan *httptest.ResponseRecorder, 1)
			go func() { done <- ask(t, newTestServer(t, n), "GET", path+"index=1", nil) }()
			synctest.Wait()
			if len(done) > 0 {
				t.Fatalf("%s did not block", path)
			}
			began := time.Now()
			put(n, "a", "v2")
			if w := <-done; w.Code != 200 || w.Header().Get("X-Consul-Index") != "2" || time.Since(began) > 0 {
				t.Errorf("%s: %d, index %s, after %v", path, w.Code, w.Header().Get("X-Consul-Index"), time.Since(began))
			}
		})
	}
}

func TestPutBulk_WaitsForJournals(t *testing.T) {
	n, awaited := newFakeNode(), new(uint64)
	for _, name := range []string{"a", "b"} {
		n.settings[command.SettingsOfJournals+name] = command.Setting{Name: command.SettingsOfJournals + name, Value: []byte("{}"), ModifyRevision: 1}
	}
	s := newTestServer(t, n)
	s.SetBackup(stubBackups{awaited: awaited})
	for journals, outcome := range map[string]string{"1:a,b": "done", "a,b": "timeout"} {
		w := ask(t, s, "PUT", "/v1/bulk/?journaled="+journals, `{"key":"`+outcome+`","value":"eA=="}`)
		errs := map[string]string{"done": "[]}", "timeout": `[{"error":"await_timeout"`}[outcome]
		if !strings.Contains(w.Body.String(), `"Await":"`+outcome+`","Journaled":"a","Errors":`+errs) || *awaited != n.revision {
			t.Errorf("%s: %d %s, waited for revision %d of %d", journals, w.Code, w.Body, *awaited, n.revision)
		}
	}
}

// paramsHarmless are the parameters that a route may ignore if it does not declare them. Each of
// them either asks for no guarantee (stale, wait), affects only the form of a response, or has a
// meaning only on its own routes.
var paramsHarmless = paramsEverywhere | ParamSet(
	ParamStale, ParamWait, ParamRecurse, ParamKeys, ParamCount, ParamRaw, ParamQ, ParamIn, ParamMatch, ParamSession,
	ParamID, ParamAddress, ParamSite, ParamConfirm, ParamForce, ParamAccessor, ParamPolicy, ParamRole,
	ParamServiceName, ParamAuthMethod, ParamPartial, ParamHeld, ParamBehind, ParamKeep, ParamMaxSteps, ParamIgnore, ParamOmit,
)

func TestDeleteKey_RecursesOnlyIfAsked(t *testing.T) {
	for value, left := range map[string]int{"": 0, "true": 0, "1": 0, "yes": 0, "false": 1, "False": 1, "0": 1, "no": 1, "off": 1} {
		s := newTestServer(t, newFakeNode())
		ask(t, s, "PUT", "/v1/kv/a", "x")
		ask(t, s, "PUT", "/v1/kv/a/1", "y")
		ask(t, s, "PUT", "/v1/kv/b", "z")
		want(t, ask(t, s, "DELETE", "/v1/kv/a?recurse="+value, nil), 200, "true")
		if es := entries(t, ask(t, s, "GET", "/v1/kv/?recurse", nil)); len(es) != left+1 {
			t.Errorf("recurse=%s left %+v", value, es)
		}
	}
	for _, query := range []string{"recurse=false", "recurse=false&recurse"} {
		want(t, ask(t, newTestServer(t, newFakeNode()), "DELETE", "/v1/kv/?"+query, nil), 400, "Missing key name")
	}
}

func TestQuery_RejectsAMisspelledSafeguardOfAWrite(t *testing.T) {
	s := newTestServer(t, newFakeNode())
	ask(t, s, "PUT", "/v1/kv/a", "x")
	for _, name := range []string{"CAS", "Cas", "dryRun", "dryrun", "DRY-RUN", "Journaled"} {
		for _, method := range []string{"PUT", "DELETE"} {
			if w := ask(t, s, method, "/v1/kv/a?"+name+"=7", nil); w.Code != 400 {
				t.Errorf("%s with %s: %d %s", method, name, w.Code, w.Body)
			}
		}
	}
	want(t, ask(t, s, "GET", "/v1/kv/a?raw&CAS=7", nil), 200, "x")
}
