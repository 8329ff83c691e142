package cli

import (
	"encoding/hex"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/transfer"
)

// startBootstrapped runs a node with ACLs. Commands use its management token by default.
func startBootstrapped(t *testing.T) (l *singleNode, management string) {
	t.Helper()
	l = startWithACL(t, "--bootstrap-expect=1")
	l.request("GET", "/readyz", "")
	l.waitMember()
	management = tokenFrom(t, "acl", "bootstrap").SecretID
	t.Setenv("CONSUL_HTTP_TOKEN", management)
	return l, management
}

func TestACL_TokensAreIsolated(t *testing.T) {
	l, management := startBootstrapped(t)
	cli(t, `key_prefix "a/" { policy = "write" } key_prefix "b/" { policy = "write" } session_prefix "" { policy = "write" }`, "acl", "policy", "put", "team", "-")
	cli(t, "", "kv", "put", "a/colour", "red")
	cli(t, "", "kv", "put", "vault/pin", "4711")
	team := tokenFrom(t, "acl", "token", "create", "--policy=team").SecretID
	connect := func(token string) *client.Client {
		c, err := client.New(client.Config{Addresses: []string{l.cfg.HTTP}, Token: token})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { c.Close() })
		return c
	}

	t.Run("an incomplete export keeps the old file", func(t *testing.T) {
		file := filepath.Join(t.TempDir(), "export.json")
		cli(t, "", "kv", "export", "-o", file)
		cli(t, "", "kv", "export", "-o", file, "--token", team).wantError(t, "--partial")
		if b, err := os.ReadFile(file); err != nil || !strings.Contains(string(b), "vault/pin") {
			t.Errorf("the file has %s, %v", b, err)
		}
		if r := cli(t, "", "kv", "export", "--partial", "--token", team); r.status != 0 || !strings.Contains(r.out, "a/colour") || !strings.Contains(r.err, "results are omitted") {
			t.Errorf("%+v", r)
		}
	})
	t.Run("a bound token is deleted by its secret", func(t *testing.T) {
		leaked := tokenFrom(t, "acl", "token", "create", "--site=east")
		cli(t, "", "acl", "token", "delete", leaked.SecretID).wantOutput(t, "deleted token "+leaked.AccessorID+"\n")
	})
	t.Run("each token has its own idempotency keys", func(t *testing.T) {
		for key, token := range map[string]string{"a/order": team, "b/order": management} {
			if _, _, err := connect(token).Put(t.Context(), key, nil, client.IdempotencyKey("order-17")); err != nil {
				t.Errorf("%s: %v", key, err)
			}
		}
	})
	t.Run("a session of another root cannot lock", func(t *testing.T) {
		a := tokenFrom(t, "acl", "token", "create", "--policy=team", "--root=a/").SecretID
		b := tokenFrom(t, "acl", "token", "create", "--policy=team", "--root=b/").SecretID
		session, _, err := connect(a).CreateSession(t.Context(), client.Session{})
		if err != nil {
			t.Fatal(err)
		}
		for token, want := range map[string]bool{a: true, b: false} {
			if ok, _, err := connect(token).Put(t.Context(), "lock", nil, client.Acquire(session)); ok != want {
				t.Errorf("acquired is %v, want %v: %v", ok, want, err)
			}
		}
	})
	t.Run("a transfer does not reveal the lineage", func(t *testing.T) {
		link, err := transfer.NewLink(command.Endpoint{Addresses: []string{"http://" + l.cfg.HTTP}, Credentials: command.Credentials{Token: team}}, transfer.Network{})
		if err != nil {
			t.Fatal(err)
		}
		reply, err := link.Call(t.Context(), &transfer.Request{Scope: command.Scope{Prefix: "a/"}, Snapshot: &transfer.SnapshotOptions{}})
		if err != nil {
			t.Fatal(err)
		}
		status, _, err := connect(management).ReplicaStatus(t.Context())
		if err != nil || hex.EncodeToString(reply.At.Lineage) == status.Lineage {
			t.Errorf("the position has the lineage %s: %v", status.Lineage, err)
		}
	})
}

func TestOutput_EscapesControlCharacters(t *testing.T) {
	startBootstrapped(t)
	const text = "a\u009b2J\u202eb"
	token := tokenFrom(t, "acl", "token", "create", "--description", text)
	if token.Description != text {
		t.Errorf("JSON output changed the description to %q", token.Description)
	}
	for _, args := range [][]string{{"acl", "token", "list"}, {"acl", "token", "list", "--json"}, {"kv", "import", text}} {
		if r := cli(t, "", args...); strings.ContainsAny(r.out+r.err, "\u009b\u202e") {
			t.Errorf("%q printed %q", args, r.out+r.err)
		}
	}
	const value = text + "\x1b[2J\xff\r"
	cli(t, value, "kv", "put", "k", "-")
	cli(t, "", "kv", "get", "--raw", "k").wantOutput(t, value)
	cli(t, "", "kv", "get", "k").wantOutput(t, value+"\n")
}

func TestAgent_RejectsDirectoryAsAuditLog(t *testing.T) {
	_, r := parseAgent(t, "--node=n1", "--site=home", "--home", "--bootstrap-expect=1", "--data-dir", t.TempDir(), "--audit-log", t.TempDir())
	r.wantError(t, "is a directory")
}
