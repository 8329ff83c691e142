package clustertests

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/internal/security/pki"
	"github.com/holdfast-db/holdfast/store/datadir"
)

func TestRestore_BringsLockoutsIntoARebuiltCluster(t *testing.T) {
	t.Parallel()
	old, operator, secret := startWithSecret(t)
	token := joinWith(operator("join-token", "--site", "east", "--tls-secret-file", secret))
	stolen, neighbor := old.expectAdmitted(old.startRemote("e1", nil, token...)), old.expectAdmitted(old.startRemote("e2", nil, token...))
	operator("lockout", "add", "--node", "e1")
	neighbor.kill()
	file := filepath.Join(old.dir, "snapshot")
	_, _, err := old.run(30*time.Second, old.nodes[0], "snapshot", "save", file)
	old.must(err)

	c, _ := startSecured(t, func(c *cluster) []string { return c.withTLS(c.nodes[0], secret) })
	out, _, err := c.run(30*time.Second, c.nodes[0], "restore", "--from", file, "--dry-run")
	if err != nil || !strings.Contains(out, "lockout east/e1") {
		t.Fatalf("the preview does not list the lockout: %v\n%s", err, out)
	}
	_, _, err = c.run(30*time.Second, c.nodes[0], "restore", "--from", file, "--yes")
	c.must(err)
	c.expectRejected(c.startRemote("e1", stolen, "--tls", "auto"), "locked out")
	c.expectRejected(c.startRemote("x1", nil, token...), "locked out")
	c.expectAdmitted(c.startRemote("e2", neighbor, "--tls", "auto"))
}

func TestJoinToken_RevocationInvalidatesCertificatesOfNonMembers(t *testing.T) {
	t.Parallel()
	c, operator, secret := startWithSecret(t)
	text := operator("join-token", "--site", "east", "--tls-secret-file", secret)
	member := c.expectAdmitted(c.startRemote("e1", nil, joinWith(text)...))
	// These hosts obtain certificates without becoming members, as they could from a node that has
	// missed the revocation.
	outsider := c.expectRejected(c.startRemote("x1", nil, append(joinWith(text), "--datacenter", "other")...), "datacenter")
	renewed := c.expectRejected(c.startRemote("x1", outsider, "--tls", "auto", "--datacenter", "other"), "datacenter")
	operator("join-token", "revoke", text)
	c.expectRejected(c.startRemote("x1", nil, "--tls", "auto", "--data-dir", outsider.data), "was revoked")
	c.expectRejected(c.startRemote("x1", renewed, "--tls", "auto"), "was revoked")
	member.kill()
	c.expectAdmitted(c.startRemote("e1", member, "--tls", "auto"))
}

func TestLockout_AsksForANewSecretOnlyIfTheHostMayHoldIt(t *testing.T) {
	t.Parallel()
	c, _, secret := startWithSecret(t)
	lockOut := func(args ...string) (string, error) {
		out, _, err := c.run(30*time.Second, c.nodes[0], append([]string{"operator", "lockout", "add"}, args...)...)
		return out, err
	}
	if out, err := lockOut("--node", "former", "--site", c.nodes[0].site, "--force"); err == nil || !strings.Contains(out, "Replace the secret") {
		t.Errorf("locking out a former voter: %v\n%s", err, out)
	}

	old := filepath.Join(c.dir, "stolen-secret")
	text, err := os.ReadFile(secret)
	c.must(err)
	c.must(os.WriteFile(old, text, 0o600))
	c.expectAdmitted(c.startRemote("e1", nil, "--tls", "auto", "--tls-secret-file", old))
	c.expectAdmitted(c.startRemote("e2", nil, "--tls", "auto", "--tls-secret-file", old))
	expectExposed := func(want bool) {
		t.Helper()
		for range 2 { // the second lockout finds no member
			if out, err := lockOut("--node", "e2"); (err != nil) != want {
				t.Errorf("exposed is %v, but the lockout returned %v\n%s", want, err, out)
			}
		}
		if out, _, _ := c.run(30*time.Second, c.nodes[0], "doctor", "--json"); strings.Contains(out, "can still get in") != want {
			t.Errorf("exposed is %v, but doctor printed:\n%s", want, out)
		}
	}
	expectExposed(true)
	next := c.operator("tls-secret")
	c.must(os.WriteFile(secret, []byte(next), 0o600))
	authorities, err := pki.ParseSecrets([]byte(next))
	c.must(err)
	c.soon("the voter uses the new secret", func() bool {
		out, _, _ := c.run(10*time.Second, c.nodes[0], "status", "--json")
		return strings.Contains(out, pki.Fingerprint(authorities[0].Cert))
	})
	if out, err := lockOut("--node", "e1"); err != nil {
		t.Errorf("locking out a host with the replaced secret: %v\n%s", err, out)
	}
	expectExposed(false)

	c.must(os.WriteFile(secret, []byte(next+"\n"+string(text)), 0o600))
	c.soon("the voter ignores the stolen secret", func() bool {
		out, _, _ := c.run(10*time.Second, c.nodes[0], "status", "--json")
		return strings.Contains(out, "a cluster secret is ignored")
	})
	expectExposed(false)
}

func TestLockout_RepeatSparesTheReplacement(t *testing.T) {
	t.Parallel()
	c := startCluster(t, voters[:1])
	n, stolen := c.nodes[0], c.startRemote("e1", nil)
	c.expectAdmitted(stolen)
	id, err := datadir.ReadIdentity(stolen.data)
	c.must(err)
	stolen.kill()
	c.expect(n, false, "is recorded", "operator", "lockout", "add", "--node", "e1")
	replacement := c.startRemote("e1", nil)
	c.expectAdmitted(replacement)
	c.expect(n, false, "has joined since", "operator", "lockout", "add", "--node", id.ID)
	c.env = append(c.env, "HOLDFAST_STRICT=1")
	c.expect(n, false, "has joined since", "operator", "lockout", "add", "--node", "e1", "--yes")
	c.expect(replacement.node, true, "", "kv", "put", "a", "1")
}
