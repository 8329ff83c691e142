package client

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strconv"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// loginNode issues tokens that live for a minute. The secret of each is its expiry in Unix seconds.
type loginNode struct {
	logins atomic.Int64
	down   atomic.Bool
	moved  atomic.Bool // new tokens get another root
}

func (n *loginNode) RoundTrip(r *http.Request) (*http.Response, error) {
	w, now := httptest.NewRecorder(), time.Now()
	if r.URL.Path == "/v1/acl/login" {
		n.logins.Add(1)
		if n.down.Load() {
			return nil, errors.New("down")
		}
		end := now.Add(time.Minute)
		fmt.Fprintf(w, `{"SecretID": "%d", "Root": "%t/", "CreateTime": %q, "ExpirationTime": %q}`,
			end.Unix(), n.moved.Load(), now.Format(time.RFC3339), end.Format(time.RFC3339))
		return w.Result(), nil
	}
	expiry, _ := strconv.ParseInt(r.Header.Get("X-Consul-Token"), 10, 64)
	wait, _ := time.ParseDuration(r.URL.Query().Get("wait"))
	left := time.Until(time.Unix(expiry, 0))
	time.Sleep(min(wait, left))
	w.Header().Set("Content-Type", "application/json")
	if left <= wait {
		w.WriteHeader(http.StatusForbidden)
		fmt.Fprint(w, `{"error": "forbidden", "message": "ACL not found", "reason": "unknown_token"}`)
	} else {
		fmt.Fprint(w, "[]")
	}
	return w.Result(), nil
}

func withLoginNode(t *testing.T, run func(*testing.T, *Client, *loginNode)) {
	synctest.Test(t, func(t *testing.T) {
		n := &loginNode{}
		c, err := New(Config{HTTP: &http.Client{Transport: n}, Login: &Login{AuthMethod: "m", BearerToken: func(context.Context) (string, error) { return "jwt", nil }}})
		if err != nil {
			t.Fatal(err)
		}
		run(t, c, n)
	})
}

func TestLogin_BlockingQueryOutlivesSeveralTokens(t *testing.T) {
	withLoginNode(t, func(t *testing.T, c *Client, _ *loginNode) {
		const wait = 200 * time.Second
		began := time.Now()
		if _, _, err := c.Roles(t.Context(), Block(1, wait)); err != nil || time.Since(began) != wait {
			t.Errorf("got %v after %v", err, time.Since(began))
		}
	})
}

func TestLogin_RefusesAnotherRoot(t *testing.T) {
	withLoginNode(t, func(t *testing.T, c *Client, n *loginNode) {
		_, err := c.Secret(t.Context())
		n.moved.Store(true)
		time.Sleep(time.Minute)
		if _, _, moved := c.Roles(t.Context()); err != nil || !hasCode(moved, "forbidden") {
			t.Errorf("got %v, and then %v", err, moved)
		}
	})
}

func TestLogin_KeepsTheTokenWhileRenewalFails(t *testing.T) {
	withLoginNode(t, func(t *testing.T, c *Client, n *loginNode) {
		first, _ := c.Secret(t.Context())
		n.down.Store(true)
		time.Sleep(40 * time.Second)
		for range 10 {
			if got, err := c.Secret(t.Context()); got != first || err != nil {
				t.Errorf("got %q, %v", got, err)
			}
			synctest.Wait()
		}
		if n.logins.Load() != 2 {
			t.Errorf("%d logins were tried", n.logins.Load())
		}
		n.down.Store(false)
		time.Sleep(time.Minute)
		if got, err := c.Secret(t.Context()); got == first || err != nil {
			t.Errorf("after the expiry, got %q, %v", got, err)
		}
	})
}

// slowLoginNode accepts every token at once, and responds to a login with its status after ten seconds.
type slowLoginNode int

func (status slowLoginNode) RoundTrip(r *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	w.Header().Set("Content-Type", "application/json")
	if r.URL.Path == "/v1/acl/login" {
		time.Sleep(10 * time.Second)
		w.WriteHeader(int(status))
		if status != http.StatusOK {
			fmt.Fprintf(w, `{"error":%q,"message":"no"}`, map[slowLoginNode]string{403: "forbidden", 500: "no_leader"}[status])
			return w.Result(), nil
		}
	}
	fmt.Fprint(w, `{"SecretID":"new","AuthMethod":"m","CreateTime":"2030-01-01T00:00:00Z","ExpirationTime":"2030-01-01T01:00:00Z"}`)
	return w.Result(), nil
}

func TestLogin_UsesTheFallbackTokenDuringASlowLogin(t *testing.T) {
	file := filepath.Join(t.TempDir(), "token")
	if err := os.WriteFile(file, []byte("saved"), 0o600); err != nil {
		t.Fatal(err)
	}
	for node, want := range map[slowLoginNode]string{200: "new", 500: "saved", 403: ""} {
		synctest.Test(t, func(t *testing.T) {
			c, err := New(Config{HTTP: &http.Client{Transport: node}, Login: &Login{AuthMethod: "m", BearerTokenFile: file, FallbackTokenFile: file}})
			if err != nil {
				t.Fatal(err)
			}
			began := time.Now()
			if got, err := c.Secret(t.Context()); got != "saved" || time.Since(began) > 5*time.Second {
				t.Errorf("status %d: got %q, %v after %v", node, got, err, time.Since(began))
			}
			time.Sleep(20 * time.Second)
			if got, err := c.Secret(t.Context()); got != want {
				t.Errorf("status %d: after the login, got %q, %v", node, got, err)
			}
		})
	}
}
