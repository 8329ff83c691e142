package security

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/cluster-tests/harness"
	"github.com/holdfast-db/holdfast/feature/security/pki"
	"github.com/holdfast-db/holdfast/store/datadir"
)

func TestRestore_BringsLockoutsIntoARebuiltCluster(t *testing.T) {
	t.Parallel()
	old, operator, secret := startWithSecret(t)
	token := harness.JoinWith(operator("join-token", "--site", "east", "--tls-secret-file", secret))
	stolen, neighbor := old.ExpectAdmitted(old.StartRemote("e1", nil, token...)), old.ExpectAdmitted(old.StartRemote("e2", nil, token...))
	operator("lockout", "add", "--node", "e1")
	neighbor.Kill()
	file := filepath.Join(old.Dir, "snapshot")
	_, _, err := old.Run(30*time.Second, old.Nodes[0], "snapshot", "save", file)
	old.Must(err)

	c, _ := startSecured(t, func(c *harness.Cluster) []string { return c.WithTLS(c.Nodes[0], secret) })
	out, _, err := c.Run(30*time.Second, c.Nodes[0], "restore", "--from", file, "--dry-run")
	if err != nil || !strings.Contains(out, "lockout east/e1") {
		t.Fatalf("the preview does not list the lockout: %v\n%s", err, out)
	}
	_, _, err = c.Run(30*time.Second, c.Nodes[0], "restore", "--from", file, "--yes")
	c.Must(err)
	expectRejected(c, c.StartRemote("e1", stolen, "--tls", "auto"), "locked out")
	expectRejected(c, c.StartRemote("x1", nil, token...), "locked out")
	c.ExpectAdmitted(c.StartRemote("e2", neighbor, "--tls", "auto"))
}

func TestJoinToken_RevocationInvalidatesCertificatesOfNonMembers(t *testing.T) {
	t.Parallel()
	c, operator, secret := startWithSecret(t)
	text := operator("join-token", "--site", "east", "--tls-secret-file", secret)
	member := c.ExpectAdmitted(c.StartRemote("e1", nil, harness.JoinWith(text)...))
	// These hosts obtain certificates without becoming members, as they could from a node that has
	// missed the revocation.
	outsider := expectRejected(c, c.StartRemote("x1", nil, append(harness.JoinWith(text), "--datacenter", "other")...), "datacenter")
	renewed := expectRejected(c, c.StartRemote("x1", outsider, "--tls", "auto", "--datacenter", "other"), "datacenter")
	operator("join-token", "revoke", text)
	expectRejected(c, c.StartRemote("x1", nil, "--tls", "auto", "--data-dir", outsider.Data), "was revoked")
	expectRejected(c, c.StartRemote("x1", renewed, "--tls", "auto"), "was revoked")
	member.Kill()
	c.ExpectAdmitted(c.StartRemote("e1", member, "--tls", "auto"))
}

func TestLockout_AsksForANewSecretOnlyIfTheHostMayHoldIt(t *testing.T) {
	t.Parallel()
	c, _, secret := startWithSecret(t)
	lockOut := func(args ...string) (string, error) {
		out, _, err := c.Run(30*time.Second, c.Nodes[0], append([]string{"operator", "lockout", "add"}, args...)...)
		return out, err
	}
	if out, err := lockOut("--node", "former", "--site", c.Nodes[0].Site, "--force"); err == nil || !strings.Contains(out, "Replace the secret") {
		t.Errorf("locking out a former voter: %v\n%s", err, out)
	}

	old := filepath.Join(c.Dir, "stolen-secret")
	text, err := os.ReadFile(secret)
	c.Must(err)
	c.Must(os.WriteFile(old, text, 0o600))
	c.ExpectAdmitted(c.StartRemote("e1", nil, "--tls", "auto", "--tls-secret-file", old))
	c.ExpectAdmitted(c.StartRemote("e2", nil, "--tls", "auto", "--tls-secret-file", old))
	expectExposed := func(want bool) {
		t.Helper()
		for range 2 { // the second lockout finds no member
			if out, err := lockOut("--node", "e2"); (err != nil) != want {
				t.Errorf("exposed is %v, but the lockout returned %v\n%s", want, err, out)
			}
		}
		soon(c, "doctor agrees with the lockout", func() bool { // a node reports its CAs once a second
			out, _, _ := c.Run(30*time.Second, c.Nodes[0], "doctor", "--json")
			return strings.Contains(out, "hint_few_voters") && strings.Contains(out, "lockout_ineffective") == want
		})
	}
	expectExposed(true)
	next := c.Operator("tls-secret")
	c.Must(os.WriteFile(secret, []byte(next), 0o600))
	authorities, err := pki.ParseSecrets([]byte(next))
	c.Must(err)
	soon(c, "the voter uses the new secret", func() bool {
		out, _, _ := c.Run(10*time.Second, c.Nodes[0], "status", "--json")
		return strings.Contains(out, pki.Fingerprint(authorities[0].Cert))
	})
	if out, err := lockOut("--node", "e1"); err != nil {
		t.Errorf("locking out a host with the replaced secret: %v\n%s", err, out)
	}
	expectExposed(false)

	c.Must(os.WriteFile(secret, []byte(next+"\n"+string(text)), 0o600))
	soon(c, "the voter ignores the stolen secret", func() bool {
		out, _, _ := c.Run(10*time.Second, c.Nodes[0], "status", "--json")
		return strings.Contains(out, "a cluster secret is ignored")
	})
	expectExposed(false)
}

func TestLockout_RepeatSparesTheReplacement(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, harness.Voters[:1])
	n, stolen := c.Nodes[0], c.StartRemote("e1", nil)
	c.ExpectAdmitted(stolen)
	id, err := datadir.ReadIdentity(stolen.Data)
	c.Must(err)
	stolen.Kill()
	c.Expect(n, false, "is recorded", "operator", "lockout", "add", "--node", "e1")
	replacement := c.StartRemote("e1", nil)
	c.ExpectAdmitted(replacement)
	c.Expect(n, false, "joined since", "operator", "lockout", "add", "--node", id.ID)
	c.Expect(n, false, "joined since", "operator", "lockout", "add", "--node", "e1", "--yes")
	c.Expect(replacement.Node, true, "", "kv", "put", "a", "1")
}
