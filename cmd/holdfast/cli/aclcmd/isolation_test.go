package aclcmd

import (
	"encoding/hex"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/copying/remotecopy"
)

func TestACL_TokensAreIsolated(t *testing.T) {
	l, management := clitest.StartBootstrapped(t)
	clitest.Run(t, `key_prefix "a/" { policy = "write" } key_prefix "b/" { policy = "write" } session_prefix "" { policy = "write" }`, "acl", "policy", "put", "team", "-")
	clitest.Run(t, "", "kv", "put", "a/colour", "red")
	clitest.Run(t, "", "kv", "put", "vault/pin", "4711")
	team := clitest.TokenFrom(t, "acl", "token", "create", "--policy=team").SecretID
	connect := func(token string) *client.Client {
		c, err := client.New(client.Config{Addresses: []string{l.Config.HTTP}, Token: token})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { c.Close() })
		return c
	}

	t.Run("an incomplete export keeps the old file", func(t *testing.T) {
		file := filepath.Join(t.TempDir(), "export.json")
		clitest.Run(t, "", "kv", "export", "-o", file)
		clitest.Run(t, "", "kv", "export", "-o", file, "--token", team).WantError(t, "--partial")
		if b, err := os.ReadFile(file); err != nil || !strings.Contains(string(b), "vault/pin") {
			t.Errorf("the file has %s, %v", b, err)
		}
		if r := clitest.Run(t, "", "kv", "export", "--partial", "--token", team); r.Status != 0 || !strings.Contains(r.Out, "a/colour") || !strings.Contains(r.Err, "results are omitted") {
			t.Errorf("%+v", r)
		}
	})
	t.Run("a bound token is deleted by its secret", func(t *testing.T) {
		leaked := clitest.TokenFrom(t, "acl", "token", "create", "--site=east")
		clitest.Run(t, "", "acl", "token", "delete", leaked.SecretID).WantOutput(t, "deleted token "+leaked.AccessorID+"\n")
	})
	t.Run("each token has its own idempotency keys", func(t *testing.T) {
		for key, token := range map[string]string{"a/order": team, "b/order": management} {
			if _, _, err := connect(token).Put(t.Context(), key, nil, client.IdempotencyKey("order-17")); err != nil {
				t.Errorf("%s: %v", key, err)
			}
		}
	})
	t.Run("a session of another root cannot lock", func(t *testing.T) {
		a := clitest.TokenFrom(t, "acl", "token", "create", "--policy=team", "--root=a/").SecretID
		b := clitest.TokenFrom(t, "acl", "token", "create", "--policy=team", "--root=b/").SecretID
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
		link, err := remotecopy.NewLink(command.Endpoint{Addresses: []string{"http://" + l.Config.HTTP}, Credentials: command.Credentials{Token: team}}, remotecopy.Network{})
		if err != nil {
			t.Fatal(err)
		}
		reply, err := link.Call(t.Context(), &remotecopy.Request{Prefix: "a/", Snapshot: &remotecopy.SnapshotOptions{}})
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
	clitest.StartBootstrapped(t)
	const text = "a\u009b2J\u202eb"
	token := clitest.TokenFrom(t, "acl", "token", "create", "--description", text)
	if token.Description != text {
		t.Errorf("JSON output changed the description to %q", token.Description)
	}
	for _, args := range [][]string{{"acl", "token", "list"}, {"acl", "token", "list", "--json"}, {"kv", "import", text}} {
		if r := clitest.Run(t, "", args...); strings.ContainsAny(r.Out+r.Err, "\u009b\u202e") {
			t.Errorf("%q printed %q", args, r.Out+r.Err)
		}
	}
	const value = text + "\x1b[2J\xff\r"
	clitest.Run(t, value, "kv", "put", "k", "-")
	clitest.Run(t, "", "kv", "get", "--raw", "k").WantOutput(t, value)
	clitest.Run(t, "", "kv", "get", "k").WantOutput(t, value+"\n")
}

func TestAgent_RejectsDirectoryAsAuditLog(t *testing.T) {
	_, r := clitest.ParseAgent(t, "--node=n1", "--site=home", "--home", "--bootstrap-expect=1", "--data-dir", t.TempDir(), "--audit-log", t.TempDir())
	r.WantError(t, "is a directory")
}
