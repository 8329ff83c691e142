package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
)

// codesIn returns the backquoted error codes in file between the texts from and to.
func codesIn(t *testing.T, file, from, to string) (codes []string) {
	t.Helper()
	b, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	_, text, found := strings.Cut(string(b), from)
	text, _, ends := strings.Cut(text, to)
	if !found || !ends {
		t.Fatalf("%s has nothing from %q to %q", file, from, to)
	}
	for _, m := range regexp.MustCompile("`([a-z]+(_[a-z]+)*)`").FindAllStringSubmatch(text, -1) {
		codes = append(codes, m[1])
	}
	return codes
}

// Every error code has the exit status that docs/CLI.md lists for it.
func TestExitStatus_MatchesTheManual(t *testing.T) {
	const cli = "../../docs/CLI.md"
	status := map[string]int{}
	for n, codes := range map[int][]string{
		1:                       codesIn(t, cli, "Codes of status 1:", "Codes of status 2:"),
		cliutil.ExitUnavailable: codesIn(t, cli, "Codes of status 2:", "\n\n"),
	} {
		for _, code := range codes {
			if status[code] != 0 {
				t.Errorf("%s is listed twice", code)
			}
			status[code] = n
		}
	}
	known := []string{cliutil.CodeUnreachable, cliutil.CodeInterrupted, cliutil.CodeCondition, cliutil.CodeFailed}
	source, err := os.ReadFile("../../command/errors.go")
	if err != nil {
		t.Fatal(err)
	}
	for _, m := range regexp.MustCompile(`sentinel\("([a-z_]+)"`).FindAllSubmatch(source, -1) {
		known = append(known, string(m[1]))
	}
	for _, code := range codesIn(t, "../../docs/API.md", "| status | codes |", "\n\n") {
		if code != "false" && code != "strict" {
			known = append(known, code)
		}
	}
	if len(known) < 50 {
		t.Fatalf("only %d codes are known", len(known))
	}
	for _, code := range known {
		want := status[code]
		if got := cliutil.ExitStatus(&client.Error{Code: code}); got != want {
			t.Errorf("%s ends with status %d, and the manual says %d", code, got, want)
		}
	}
	for code := range status {
		if !slices.Contains(known, code) && !slices.Contains([]string{"cut_off", "invalid_key"}, code) {
			t.Errorf("the manual lists %s, which there is not", code)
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
	serveFixed(t, http.StatusOK, nil, `[{"key":"a","flags":0,"value":""},`)
	if r := cli(t, "", "kv", "export"); r.status != cliutil.ExitUnavailable || !strings.Contains(r.err, "the export was cut off") {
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
		at(secure):              {"speaks TLS", "write https:// before the address"},
		"https://" + at(plain):  {"write http:// before the address"},
		at(plain):               {"no node of Holdfast answers", "404 Not Found", "with --http-addr"},
		"127.0.0.1:99999":       {"port 99999 is out of range"},
	} {
		for _, args := range [][]string{{"kv", "get", "a"}, {"kv", "put", "a", "b"}, {"kv", "import"}, {"status"}} {
			cli(t, `{"key":"a","value":""}`, append(args, "--http-addr", address)...).wantError(t, parts...)
		}
	}
}
