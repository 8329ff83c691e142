package aclcmd

import (
	"compress/gzip"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/command"
)

func TestStatus_NamesMissingVotersBeforeTokensExist(t *testing.T) {
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		why := "node has no complete copy yet"
		if r.URL.Path == "/readyz" {
			why = "1 of 3 first voters have met"
		}
		w.Header().Set("Content-Type", "application/json")
		w.WriteHeader(http.StatusServiceUnavailable)
		_ = json.NewEncoder(w).Encode(map[string]string{"error": "not_ready", "message": why, "hint": "wait"})
	}))
	defer node.Close()
	clitest.Run(t, "", "status", "--http-addr", node.URL).WantError(t, "1 of 3 first voters")
}

func TestRemedy_SuggestsClientCertificateWhenRequired(t *testing.T) {
	required := &net.OpError{Op: "remote error", Err: tls.AlertError(116)}
	err := &client.UnreachableError{Tries: []client.Try{{Address: "https://n1:8501", Err: required}}}
	if got := cliutil.Remedy(err); !strings.Contains(got, "--client-cert") {
		t.Error(got)
	}
}

func TestACL_TokenCommands(t *testing.T) {
	audit := filepath.Join(t.TempDir(), "audit")
	l := clitest.StartWithACL(t, "--bootstrap-expect=1", "--audit-log", audit)
	l.Request("GET", "/readyz", "")
	l.WaitMember()
	root := clitest.TokenFrom(t, "acl", "bootstrap").SecretID
	t.Setenv("CONSUL_HTTP_TOKEN", root)
	const rule = `key_prefix "a/" { policy = "write" }`
	clitest.Run(t, rule, "acl", "policy", "put", "a", "-").WantOutput(t, "created policy a\n")
	team := clitest.TokenFrom(t, "acl", "token", "create", "--policy=a")

	t.Run("an unset variable names no token", func(t *testing.T) {
		clitest.Run(t, "", "acl", "token", "update", "", "--policy=a").WantError(t, "is empty")
		clitest.Run(t, "", "acl", "can", "", "write", "b").WantError(t, "is empty")
	})
	t.Run("a secret names its token and stays out of the audit log", func(t *testing.T) {
		leaked := clitest.TokenFrom(t, "acl", "token", "create", "--policy=a")
		clitest.Run(t, "", "acl", "can", leaked.SecretID, "write", "a/x").WantOutput(t, "yes: "+rule+"\n")
		clitest.Run(t, "", "acl", "token", "delete", leaked.SecretID).WantOutput(t, "deleted token "+leaked.AccessorID+"\n")
		if b, err := os.ReadFile(audit); err != nil || strings.Contains(string(b), leaked.SecretID) {
			t.Errorf("%v\n%s", err, b)
		}
	})
	t.Run("can judges the key that a request would mean", func(t *testing.T) {
		clitest.Run(t, "", "acl", "can", team.AccessorID, "write", "/a/x").WantOutput(t, "yes: "+rule+"\n")
	})
	t.Run("the anonymous token does not end", func(t *testing.T) {
		clitest.Run(t, "", "acl", "token", "update", "anonymous", "--ttl=1h").WantError(t, "cannot expire")
	})
	t.Run("the file counts before the variable", func(t *testing.T) {
		file := filepath.Join(t.TempDir(), "token")
		if err := os.WriteFile(file, []byte(team.SecretID), 0o600); err != nil {
			t.Fatal(err)
		}
		t.Setenv("CONSUL_HTTP_TOKEN_FILE", file)
		clitest.Run(t, "", "kv", "put", "b", "1").WantError(t, team.AccessorID)
	})
	t.Run("a token from a file of Windows", func(t *testing.T) {
		clitest.Run(t, "", "kv", "put", "b", "1", "--token", "\ufeff"+team.SecretID+"\r").WantError(t, team.AccessorID)
		clitest.Run(t, "", "kv", "get", "b", "--token", "two\nlines").WantError(t, "the token contains line breaks")
	})
	t.Run("a policy of another datacenter gives nothing", func(t *testing.T) {
		for dc, status := range map[string]int{"dc1": 0, "dc2": 1} {
			l.Request("PUT", "/v1/acl/policy?token="+root, `{"Name": "`+dc+`", "Datacenters": ["`+dc+`"]}`)
			if r := clitest.Run(t, rule, "acl", "policy", "put", dc, "-"); strings.Count(r.Err, "has no effect") != status {
				t.Errorf("%s: %+v", dc, r)
			}
			if r := clitest.Run(t, "", "kv", "put", "a/x", "1", "--token", clitest.TokenFrom(t, "acl", "token", "create", "--policy", dc).SecretID); r.Status != status {
				t.Errorf("%s: %+v", dc, r)
			}
		}
	})
	t.Run("what no flag names stays", func(t *testing.T) {
		const id, kept = "11111111-1111-1111-1111-111111111111", `"ServiceIdentities":[{"ServiceName":"web"}],"Local":true`
		l.Request("PUT", "/v1/acl/token?token="+root, `{"AccessorID":"`+id+`",`+kept+`}`)
		clitest.TokenFrom(t, "acl", "token", "update", id, "--description=new")
		if got := l.Request("GET", "/v1/acl/token/"+id+"?token="+root, ""); !strings.Contains(got, kept) {
			t.Error(got)
		}
	})
	t.Run("no secret is in an error, a metric, an archive or a file", func(t *testing.T) {
		l.Request("PUT", "/v1/kv/a/y?token="+team.SecretID, "1")
		snapshotFile, err := gzip.NewReader(strings.NewReader(l.Request("GET", "/v1/snapshot?token="+root, "")))
		if err != nil {
			t.Fatal(err)
		}
		saved, err := io.ReadAll(snapshotFile)
		if err != nil || !strings.Contains(string(saved), team.AccessorID) {
			t.Fatalf("the archive's tokens cannot be searched: %v", err)
		}
		look := func(place, text string) {
			if strings.Contains(text, root) || strings.Contains(text, team.SecretID) {
				t.Errorf("a secret is in %s", place)
			}
		}
		clitest.TokenFrom(t, "acl", "token", "update", "anonymous", "--policy=global-management", "--allow=expose") // for /metrics
		defer clitest.TokenFrom(t, "acl", "token", "update", "anonymous", "--policy=", "--allow-empty")
		look("the archive", string(saved))
		look("a refusal", clitest.Run(t, "", "kv", "get", "b", "--token", team.SecretID).Err)
		look("an error", clitest.Run(t, "", "kv", "get", "b", "--token", team.SecretID+"x").Err)
		for _, path := range []string{"/metrics", "/v1/history/a/y", "/v1/agent/self", "/v1/acl/tokens"} {
			look(path, l.Request("GET", path+"?token="+root, ""))
		}
		for _, dir := range []string{l.Config.DataDir, audit} {
			_ = filepath.WalkDir(dir, func(path string, _ fs.DirEntry, _ error) error {
				if f, err := os.Open(path); err == nil {
					defer f.Close()
					b, _ := io.ReadAll(io.LimitReader(f, 4<<20)) // the rest is preallocated space
					look(path, string(b))
				}
				return nil
			})
		}
	})
	t.Run("a pipe that failed empties no policy", func(t *testing.T) {
		clitest.Run(t, "\r\n", "acl", "policy", "put", "a", "-").WantError(t, "no rules")
	})
}

func TestSessionDestroy_SparesTheSessionsOfOtherTeams(t *testing.T) {
	clitest.StartInDirWithACLs(t)
	clitest.EditFile(t, "rules", `session_prefix "" { policy = "write" }`)
	clitest.SucceedLines(t, "acl policy put janitor rules")
	with := func(flags string) *client.Client {
		token := clitest.TokenFrom(t, strings.Fields("acl token create "+flags)...)
		c, err := client.New(client.Config{Addresses: []string{os.Getenv("HOLDFAST_HTTP_ADDR")}, Token: token.SecretID})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(c.Close)
		return c
	}
	const ofA = "--sessions --write-prefix a/"
	other := with("--sessions --write-prefix b/")
	own := with(ofA)
	lock, err := own.Lock(t.Context(), "a/deleted", client.LockOptions{})
	if err != nil {
		t.Fatal(err)
	}
	clitest.SucceedLines(t, "kv delete a/deleted --allow break-lock")
	if _, err := other.DestroySession(t.Context(), lock.Session); !errors.Is(err, command.ErrForbidden) {
		t.Errorf("another team got %v for a retained lock", err)
	}
	_, _, _ = own.Put(t.Context(), "a/deleted", nil, client.Release(lock.Session))
	if _, err := own.DestroySession(t.Context(), lock.Session); err != nil {
		t.Errorf("the owner got %v after its release", err)
	}
	for i, c := range []struct{ holder, destroyer string }{{ofA, ofA}, {ofA, ""}, {ofA + " --root a/", ofA}} {
		holder := with(c.holder)
		id, _, err := holder.CreateSession(t.Context(), client.Session{})
		if err == nil && c.holder == ofA {
			_, _, err = holder.Put(t.Context(), fmt.Sprint("a/", i), nil, client.Acquire(id))
		}
		if err == nil && c.destroyer == "" { // another team uses the wrong session
			_, _, err = other.Put(t.Context(), "b/lock", nil, client.Acquire(id))
		}
		if err != nil {
			t.Fatal(err)
		}
		for _, stranger := range []*client.Client{other, with("--policy janitor")} {
			if _, err := stranger.DestroySession(t.Context(), id); !errors.Is(err, command.ErrForbidden) {
				t.Errorf("%v: a token without access to the keys got %v", c, err)
			}
		}
		if c.destroyer != "" {
			holder = with(c.destroyer)
		}
		if _, err := holder.DestroySession(t.Context(), id); err != nil {
			t.Errorf("%v: %v", c, err)
		}
	}
}
