package aclcmd

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
)

// cancelOnOutput is a writer that interrupts a command at its first output.
type cancelOnOutput context.CancelFunc

func (cancel cancelOnOutput) Write(p []byte) (int, error) {
	cancel()
	return len(p), nil
}

func TestFallbackTokenFile_ReportsWhyTheNodeRejectsTheToken(t *testing.T) {
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		http.Error(w, `{"error":"forbidden","message":"ACL not found","hint":"the token expired at noon"}`, http.StatusForbidden)
	}))
	defer node.Close()
	t.Chdir(clitest.DirWith(t, map[string]string{"token": "earlier"}))
	clitest.WantParts(t, clitest.Run(t, "", "kv", "get", "a", "--http-addr", node.URL, "--auth-method=m", "--bearer-token-file=missing", "--fallback-token-file=token"), 1, "expired at noon")
}

func TestLogin_RenewKeepsAValidTokenUntilTheNodeHasStoredTheNext(t *testing.T) {
	const old, next = "b0d59cc1-723a-4dd4-a555-23441b51a197", "2df8d480-d929-4b93-a3c9-23441b51a197"
	for _, end := range []string{"stored", "revoked", "expiring"} {
		dir := clitest.DirWith(t, map[string]string{"jwt": "jwt", "token": old})
		sink := filepath.Join(dir, "token")
		var checks atomic.Int32
		node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			const token = `{"SecretID":"` + next + `","AuthMethod":"m","CreateIndex":%d,"CreateTime":"2030-01-01T00:00:00Z","ExpirationTime":"2030-01-01T%02d:00:00Z"}`
			w.Header().Set("Content-Type", "application/json")
			w.Header().Set("X-Holdfast-Applied", "8")
			if !clitest.FileEquals(sink, []byte(old)) {
				t.Errorf("%s: the file was replaced too early", end)
			}
			switch {
			case r.Method == http.MethodPost:
				fmt.Fprintf(w, token, 9, 20)
			case checks.Add(1) < 3:
				fmt.Fprintf(w, token, 5, 10)
			case end == "stored":
				w.Header().Set("X-Holdfast-Applied", "9")
				fmt.Fprintf(w, token, 5, 10)
			case end == "expiring":
				fmt.Fprintf(w, token, 5, 0)
			default:
				http.Error(w, `{"error":"forbidden","message":"ACL not found"}`, http.StatusForbidden)
			}
		}))
		t.Cleanup(node.Close)
		ctx, cancel := context.WithCancel(t.Context())
		cmd := NewLoginCommand()
		cmd.SetOut(cancelOnOutput(cancel))
		cmd.SetArgs([]string{"--http-addr", node.URL, "--method=m", "--bearer-token-file", filepath.Join(dir, "jwt"), "--token-sink-file", sink, "--renew"})
		if err := cmd.ExecuteContext(ctx); err != nil {
			t.Fatal(err)
		}
		if checks.Load() < 3 || !clitest.FileEquals(sink, []byte(next)) {
			t.Errorf("%s: want the new token after 3 checks, got %d checks", end, checks.Load())
		}
	}
}

func TestLogin_WarnsBeforeReplacingTheTokenOfAnotherSite(t *testing.T) {
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, `{"SecretID":"new@shop-2","ExpirationTime":"2030-01-01T00:00:00Z"}`)
	}))
	defer node.Close()
	t.Chdir(clitest.DirWith(t, map[string]string{"jwt": "jwt", "token": "old@shop-1"}))
	r := clitest.Run(t, "", "login", "--http-addr", node.URL, "--method=m", "--bearer-token-file=jwt", "--token-sink-file=token")
	if r.Status != 0 || !strings.Contains(r.Err, "token of site shop-1") {
		t.Errorf("%+v", r)
	}
}
