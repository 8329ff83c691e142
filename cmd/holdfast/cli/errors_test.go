package cli

import (
	"context"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/command"
)

// sourceCodes returns the error codes that the server and the client define.
func sourceCodes(t *testing.T) (codes []string) {
	t.Helper()
	definition := regexp.MustCompile(`(?:sentinel\(|\b[cC]ode\w*\s*[=:]\s*)"([a-z_]*[a-z])"`)
	for _, dir := range []string{"command", "http", "client"} {
		files, err := filepath.Glob("../../../" + dir + "/*.go")
		if err != nil {
			t.Fatal(err)
		}
		for _, file := range slices.DeleteFunc(files, func(f string) bool { return strings.HasSuffix(f, "_test.go") }) {
			source, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			for _, m := range definition.FindAllSubmatch(source, -1) {
				codes = append(codes, string(m[1]))
			}
		}
	}
	if len(codes) < 60 {
		t.Fatalf("only %d codes were found", len(codes))
	}
	return slices.DeleteFunc(codes, func(code string) bool { return code == "dry_run" }) // It never leaves client.DryRun.
}

// Scripts depend on the exit status of each error code.
func TestExitStatus_IsStableForEveryCode(t *testing.T) {
	known := append(sourceCodes(t), cliutil.CodeUnreachable, cliutil.CodeInterrupted, cliutil.CodeCondition, cliutil.CodeFailed)
	for status, list := range map[int]string{
		1: `acl_disabled answer_too_large bad_request broken_journal changed command_level compacted condition_failed contended failed forbidden
			home_reachable idempotency_key_reused invalid_archive invalid_command invalid_job invalid_key invalid_rollout invalid_session job_not_found key_exists key_locked
			method_not_allowed mirrored name_in_use no_datacenter no_moment no_target no_ttl not_a_number not_found not_home not_learner not_on_edge
			out_of_bounds outside_subset plan_changed quota_exceeded removed reply_too_large rollout_conflict rollout_not_found schema_violation session_not_found stale_epoch tls_required too_large
			unconfirmed unknown_edge unknown_journal unknown_path unknown_site went_back wrong_certificate wrong_cluster wrong_identity`,
		cliutil.ExitUnavailable: `ahead await_timeout behind busy cut_off damaged data_full disk_full diverged edge_unreachable fenced history_away idempotency_full internal
			interrupted issuer_unavailable lock_unconfirmed no_leader not_answered not_journaled not_leader not_ready not_stored outcome_unknown paused peer_failed remote_failed request_cancelled
			request_stalled revision_not_reached stopping too_many_connections too_many_requests too_stale unreachable`,
	} {
		got, want := cliutil.Codes(status), strings.Fields(list)
		if !slices.Equal(got, want) {
			t.Errorf("status %d has the codes\n%q, want\n%q", status, got, want)
		}
		for _, code := range got {
			if !slices.Contains(known, code) {
				t.Errorf("the code %s is not defined anywhere", code)
			}
		}
	}
}

func TestRemedy_ReplacesHTTPHintsForEveryCode(t *testing.T) {
	for _, code := range sourceCodes(t) {
		for _, hint := range []string{"", "GET /v1/openapi.json describes all requests", "read with ?stale", "send the X-Consul-Index of a response"} {
			if got := cliutil.Remedy(&client.Error{Code: code, Hint: hint}); got == "" || got == hint || strings.Contains(got, "/v1/") {
				t.Errorf("%s with the hint %q has the advice %q", code, hint, got)
			}
		}
	}
}

func TestExplain_UsesTheTermsOfTheCommandLine(t *testing.T) {
	decode := func(text string, into any) error { return json.Unmarshal([]byte(text), into) }
	type record struct{ Flags uint64 }
	_, notNumber := strconv.Atoi("x")
	const rule = `this would allow it: key "a" { policy = "write" }`
	for _, c := range []struct {
		err  error
		want string
	}{
		{decode(`{"Flags":"x"}`, new(record)), "unexpected JSON string in the field Flags (expected a whole number, 0 or more)"},
		{decode(`{}`, new([]record)), "unexpected JSON object (expected an array)"},
		{decode(`[]`, new(map[string]any)), "unexpected JSON array (expected an object)"},
		{decode(`1`, new(record)), "unexpected JSON number"},
		{notNumber, `"x" is not a valid number`},
		{&url.Error{Op: "Get", URL: "http://a:1/v1/kv/a", Err: context.DeadlineExceeded}, "timed out"},
		{&client.Error{Code: "forbidden", Message: "Permission denied", Hint: rule}, "Permission denied; " + rule},
		{
			&client.Error{Code: "forbidden", Reason: command.ReasonNoToken, Hint: rule, Message: "Permission denied: anonymous token lacks permission 'agent:read'. " +
				"The anonymous token is used implicitly when a request does not specify a token."},
			"Permission denied: anonymous token lacks permission 'agent:read'; no token was given: set HOLDFAST_TOKEN or --token; " +
				"a cluster gets its first token once, from holdfast acl bootstrap, and all others from holdfast acl token create",
		},
	} {
		if got := cliutil.Explain(c.err); got != c.want {
			t.Errorf("got  %q\nwant %q", got, c.want)
		}
	}
}

func TestExitStatus_IsTwoWithoutDefiniteResponse(t *testing.T) {
	for name, err := range map[string]error{
		"interrupted":     fmt.Errorf("record 1: %w", context.Canceled),
		"a newer code":    &client.Error{Code: "something_new"},
		"nobody there":    &client.UnreachableError{Tries: []client.Try{{Address: "a:1", Err: io.EOF}}},
		"a lost write":    command.ErrOutcomeUnknown,
		"an unheard read": command.ErrTooStale.With("10s"),
	} {
		if got := cliutil.ExitStatus(err); got != cliutil.ExitUnavailable {
			t.Errorf("%s ends with status %d", name, got)
		}
	}
	if got := cliutil.ExitStatus(errors.New("no such file")); got != 1 {
		t.Errorf("a failure on this side ends with status %d", got)
	}
}

// A truncated response is not a definite result, so it has exit status 2.
func TestKVExport_ExitsWithTwoWhenTruncated(t *testing.T) {
	clitest.ServeFixed(t, http.StatusOK, nil, `[{"key":"a","flags":0,"value":""},`)
	if r := clitest.Run(t, "", "kv", "export"); r.Status != cliutil.ExitUnavailable || !strings.Contains(r.Err, "the export was interrupted") {
		t.Errorf("%+v", r)
	}
}

// The error for a wrong scheme or a wrong server says how to correct the address.
func TestRemedy_MatchesTheServerAtTheAddress(t *testing.T) {
	secure := httptest.NewTLSServer(http.NotFoundHandler())
	defer secure.Close()
	secure.Config.ErrorLog = log.New(io.Discard, "", 0)
	plain := httptest.NewServer(http.NotFoundHandler())
	defer plain.Close()
	at := func(s *httptest.Server) string { return s.Listener.Addr().String() }
	for address, parts := range map[string][]string{
		"https://" + at(secure): {"unknown authority", "--ca-file", "holdfast operator ca"},
		at(secure):              {"the server requires TLS", "put https:// before the address"},
		"https://" + at(plain):  {"write http:// before the address"},
		at(plain):               {"no Holdfast node responded", "404 Not Found", "(see --http-addr)"},
		"127.0.0.1:99999":       {"port 99999 is not between 1 and 65535"},
	} {
		for _, args := range [][]string{{"kv", "get", "a"}, {"kv", "put", "a", "b"}, {"kv", "import"}, {"status"}} {
			clitest.Run(t, `{"key":"a","value":""}`, append(args, "--http-addr", address)...).WantError(t, parts...)
		}
	}
}

func TestKV_SuggestsStaleWithoutALeader(t *testing.T) {
	clitest.ServeFixed(t, http.StatusInternalServerError, nil, `{"error":"no_leader","message":"No cluster leader"}`)
	clitest.Run(t, "", "kv", "get", "a").WantError(t, "majority of the voters", "add --stale")
	clitest.Run(t, "", "kv", "get", "a", "--consistent").WantError(t, "use --stale instead of --consistent")
	if r := clitest.Run(t, "", "kv", "list", "--json"); r.Status != cliutil.ExitUnavailable || !strings.Contains(r.Err, `"no_leader"`) || !strings.Contains(r.Err, "add --stale") {
		t.Errorf("%+v", r)
	}
	for _, args := range [][]string{{"kv", "put", "a", "b"}, {"kv", "get", "a", "--stale"}} {
		if r := clitest.Run(t, "", args...); r.Status != cliutil.ExitUnavailable || strings.Contains(r.Err, "--stale") {
			t.Errorf("%q: %+v", args, r)
		}
	}
}

func TestRemedy_SaysThatTheSiteIsCutOff(t *testing.T) {
	const cause = "nothing was written, because e1 has been cut off from the home site for 9s"
	got := cliutil.Remedy(&client.Error{Code: command.ErrNoLeader.Code, Reason: command.ReasonCutOff, Hint: cause + "; " + command.ErrNoLeader.Hint})
	if !strings.HasPrefix(got, cause+"; repair the site's link") || strings.Contains(got, "majority") {
		t.Error(got)
	}
}

func TestCLI_WithTLSSettingsUsesPlainTextOnlyIfAsked(t *testing.T) {
	l := clitest.NewNode(t)
	clitest.StartNodeWithKeys(t, l, "k")
	plain, secure := "http://"+l.Config.HTTP, "https://"+l.Config.HTTP
	for _, args := range []string{
		"kv get k --tls-server-name=n",
		"kv get k --http-addr=" + l.Config.HTTP + "," + secure,
		"copy send k --to " + l.Config.HTTP + "/b --to-tls-server-name=n",
		"copy compare here here/b --a-tls-server-name=n",
		"copy compare " + l.Config.HTTP + " " + plain + "/b --tls-server-name=n",
	} {
		clitest.WantOnStderr(t, 2, secure, strings.Fields(args)...)
	}
	server := httptest.NewTLSServer(nil) // only for its certificate
	server.Close()
	ca := filepath.Join(t.TempDir(), "ca.pem")
	if err := os.WriteFile(ca, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}), 0o600); err != nil {
		t.Fatal(err)
	}
	mirror := []string{"copy", "mirror", "a/", "--to", "here/b/", "--forward", "--owner-ca-file", ca}
	clitest.WantOnStderr(t, 1, "--owner", mirror...)
	clitest.Succeed(t, append(mirror, "--owner", plain)...)
	clitest.Succeed(t, "kv", "put", "b/k", "forwarded")

	t.Setenv("CONSUL_TLS_SERVER_NAME", "n")
	clitest.WantOnStderr(t, 2, secure, "kv", "get", "k")
	clitest.WantNoWarning(t, "kv get k --ca-file=ca.pem --http-addr="+plain)
}
