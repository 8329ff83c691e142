package http

import (
	"cmp"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/command"
)

// Each operation in the OpenAPI description is either open, or accepts a token with the required
// rule and rejects weaker tokens.
func TestRoutes_RequireTheirACLRule(t *testing.T) {
	open := []string{
		"/v1/status/leader", "/v1/status/peers", "/v1/catalog/datacenters", "/v1/catalog/services", "/v1/openapi.json", "/v1/multiplex",
		"/healthz", "/readyz", "/", "/ui/{file}", "/v1/acl/bootstrap", "/v1/acl/replication", loginPath, logoutPath,
	}
	d, _ := readDescription(t)
	for path, methods := range d.Paths {
		for method := range methods {
			if !slices.Contains(open, path) {
				t.Run(method+path, func(t *testing.T) { tryTokens(t, strings.ToUpper(method), path) })
			}
		}
	}
}

// rulesFor returns the weakest ACL rules that allow an operation, and the strongest rules that do
// not. Both are empty if any token is enough.
func rulesFor(t *testing.T, method, path string) (right, weak string) {
	area := strings.Split(strings.TrimPrefix(path, "/v1"), "/")[1]
	if (path == ACLModePath && method == "GET") || area == "sites" || area == "revision" || area == "lag" || area == "conditions" || area == "syntax" || area == "replicas" || path == "/v1/edges" || path == "/v1/agent/members" || path == "/v1/site-policies" || path == "/v1/site-labels" {
		return "", ""
	}
	switch {
	case area == "journals", area == "backup" && method == "GET", area == "journal" && method == "DELETE", strings.HasPrefix(path, "/v1/backup/losses"):
		area = "operator"
	case area == "journal", area == "backup", area == "restore", path == "/v1/operator/recovery/secret",
		path == "/v1/operator/diagnostics", strings.Contains(path, "/set-aside"):
		area = "snapshot"
	case area == "undo":
		area = "kv"
	case area == "edges" && method == "GET" && !strings.HasSuffix(path, "/reach"):
		area = "agent"
	}
	enough, less := "write", "read"
	if (method == "GET" && area != "snapshot") || area == "journaled" || area == "plan" || area == "validate" || area == "report" {
		enough, less = "read", "deny"
	}
	for rule, areas := range map[string][]string{
		`key_prefix "" { policy = "?" } `:     {"kv", "search", "lock", "lock-queue", "locks", "txn", "journaled", "report", "copy", "copies", "move", "deploy", "transfer", "bulk", "history", "validate", "plan", "changes", "internal"},
		`session_prefix "" { policy = "?" } `: {"session"},
		`agent_prefix "" { policy = "?" } `:   {"agent", "replica", "metrics"},
		`operator = "?" `:                     {"operator", "rollouts", "jobs", "mirrors", "site-policies", "site-labels", "quotas", "schemas", "schema-check", "usage", "edges"},
		`acl = "?" `:                          {"acl", "snapshot"},
	} {
		access := "write"
		if slices.Contains(areas, area) {
			right, access = strings.Replace(rule, "?", enough, 1), less
		}
		weak += strings.Replace(rule, "?", access, 1)
	}
	if right == "" {
		t.Fatal("no rule is known for it")
	}
	if (area == "quotas" || area == "schemas") && method == "GET" { // reading the keys is enough, too
		weak = ""
	}
	if area == "lock" && method != "PUT" { // it also creates or destroys the session
		right += `session_prefix "" { policy = "write" } `
	}
	switch {
	case path == "/v1/edges/{name}/log", path == "/v1/jobs/{id}/results": // they can name any key
		right += readAll
	case path == "/v1/restore/{prefix}" && method == "POST":
		right += readAll
	case path == "/v1/restore/{prefix}":
		right += `key_prefix "" { policy = "write" } `
	case strings.HasPrefix(path, "/v1/operator/recovery"), strings.HasSuffix(path, "/reach"): // they are steps of a promotion or its rehearsal
		right = strings.TrimPrefix(right, `operator = "read" `) + `operator = "write" `
	case path == "/v1/backup" && method != "GET": // it changes a cluster setting
		right += `operator = "write" `
	}
	return right, weak
}

func tryTokens(t *testing.T, method, path string) {
	s := newGuarded(t)
	id := NewUUID()
	put(s.n, "first", "v")
	put(s.n, "planted", "v")
	hold(s.n, "planted", id)
	s.n.sessions = []command.Session{{ID: id, Name: "planted", Node: "n1"}}
	s.n.renew = func(string) (command.Session, error) { return s.n.sessions[0], nil }
	s.n.quotas = []command.Quota{{Prefix: "planted"}}
	s.n.snapshotFile = func(func(uint64) io.Writer) error { return nil }
	s.n.restore = func(io.Reader) (uint64, error) { return 1, nil }
	body := map[string]string{
		"/v1/txn":                    `[{"KV": {"Verb": "set", "Key": "a"}}]`,
		"/v1/copy":                   `{"From": "first", "To": "copied"}`,
		"/v1/move":                   `{"From": "first", "To": "moved"}`,
		"/v1/transfer":               `{"Apply": {"Mirror": "m"}}`,
		"/v1/deploy/{prefix}":        `{"Keys": [{"Key": "a"}]}`,
		"/v1/bulk/{prefix}":          `{"Key": "a"}`,
		"/v1/validate/{prefix}":      `[{"Key": "a"}]`,
		"/v1/schema-check/{prefix}":  `{"Format": "int"}`,
		"/v1/internal/acl/authorize": `[{"Resource": "key", "Access": "write", "Segment": "a"}]`,
	}[path]
	target := strings.NewReplacer("{key}", "planted", "{prefix}", "", "{id}", id, "{name}", "n1").Replace(path)
	path = strings.Replace(path, "/schemas-for/", "/schemas/", 1) // both have the same rules
	area := strings.Split(path+"/", "/")[2]
	query := "?token="
	switch area {
	case "schemas":
		s.json(new(any), s.root, "PUT", "/v1/schemas/planted", `{"Format": "int"}`)
	case "changes":
		query = "?from=1&token="
	case "lock", "lock-queue":
		query = "?session=" + id + "&token="
	}
	served := func(who, secret string, want bool) {
		w := ask(t, s, method, target+query+secret, cmp.Or(body, "{}"))
		got := !strings.Contains(w.Body.String(), "Permission denied") && !strings.Contains(w.Body.String(), `"Allow":false`)
		if method == "GET" && slices.Contains([]string{"kv", "search", "locks", "session", "bulk", "changes", "quotas", "schemas"}, area) {
			got = got && strings.Contains(w.Body.String(), "planted") // lists omit hidden items instead of failing
		}
		if got != want {
			t.Errorf("%s: %d %.200s", who, w.Code, w.Body)
		}
	}
	served("no token", "", false)
	right, weak := rulesFor(t, method, path)
	if area == "rollouts" { // they need only access to their keys
		right, weak = `key_prefix "" { policy = "write" }`, `key_prefix "" { policy = "read" }`
	}
	if weak != "" {
		secret, _ := s.token(weak)
		served("too weak a token", secret, false)
	}
	secret, _ := s.token(right)
	served("the right token", secret, true)
}
