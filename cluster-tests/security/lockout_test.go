package security

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/cluster-tests/harness"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/security/pki"
)

// expectRejected waits until the host has exited with the given reason.
func expectRejected(c *harness.Cluster, h *harness.RemoteHost, reason string) *harness.RemoteHost {
	c.T.Helper()
	select {
	case <-h.Exited:
	case <-time.After(30 * time.Second):
		c.T.Fatalf("%s still runs:\n%s", h.Name, harness.LastLines(h.Log, 5))
	}
	if log := harness.LastLines(h.Log, 5); !strings.Contains(log, reason) {
		c.T.Fatalf("%s was not rejected with %q:\n%s", h.Name, reason, log)
	}
	return h
}

// startSecured starts a single voter with the flags that tls returns, and waits until the cluster requires TLS.
func startSecured(t *testing.T, tls func(*harness.Cluster) []string) (c *harness.Cluster, operator func(args ...string) string) {
	c = harness.NewCluster(t, harness.Voters[:1])
	n := c.Nodes[0]
	n.Args = append(n.Args, tls(c)...)
	c.Start(n)
	c.WaitReady(n)
	operator = func(args ...string) string {
		t.Helper()
		return c.Operator(append(args, "--http-addr", n.HTTP)...)
	}
	soon(c, "TLS is required", func() bool { return strings.Contains(operator("tls"), command.TLSRequired) })
	return c, operator
}

func startWithSecret(t *testing.T) (c *harness.Cluster, operator func(args ...string) string, secret string) {
	c, operator = startSecured(t, func(c *harness.Cluster) []string {
		secret = c.NewSecret()
		return c.WithTLS(c.Nodes[0], secret)
	})
	return c, operator, secret
}

// This test follows "A host was stolen" in docs/recover/stolen-host.md.
func TestRunbook_AHostWasStolen(t *testing.T) {
	t.Parallel()
	c, operator, secret := startWithSecret(t)
	newToken := func(flags ...string) []string {
		return harness.JoinWith(operator(append([]string{"join-token", "--site", "east", "--tls-secret-file", secret}, flags...)...))
	}
	token := newToken()
	stolen, neighbor := c.ExpectAdmitted(c.StartRemote("e1", nil, token...)), c.ExpectAdmitted(c.StartRemote("e2", nil, token...))
	// These two hosts obtain certificates before the lockout, without becoming members.
	renewed := expectRejected(c, c.StartRemote("e1", stolen, "--tls", "auto"), "in use")
	renamed := expectRejected(c, c.StartRemote("x1", nil, append(token, "--datacenter", "other")...), "datacenter")

	// Step 1: lock the host out.
	operator("lockout", "add", "--node", "e1")
	expectRejected(c, stolen, "removed")
	expectRejected(c, c.StartRemote("e1", stolen, token...), "locked out")
	expectRejected(c, c.StartRemote("e1", renewed, "--tls", "auto"), "locked out")
	expectRejected(c, c.StartRemote("x1", renamed, "--tls", "auto"), "locked out")
	expectRejected(c, c.StartRemote("x2", nil, token...), "locked out")
	c.ExpectAdmitted(neighbor)

	// Step 2: check the members.
	if peers, lockouts := operator("list-peers"), operator("lockout", "list"); strings.Contains(peers, "e1-") || !strings.Contains(lockouts, "east/e1") {
		t.Errorf("peers:\n%s\nlockouts:\n%s", peers, lockouts)
	}

	// Step 3: a host that held the secret stays out only after the secret is replaced.
	old := filepath.Join(c.Dir, "stolen-secret")
	text, err := os.ReadFile(secret)
	c.Must(err)
	c.Must(os.WriteFile(old, text, 0o600))
	withSecret := []string{"--tls", "auto", "--tls-secret-file", old}
	c.ExpectAdmitted(c.StartRemote("e3", nil, withSecret...))
	if out, _, err := c.Run(30*time.Second, c.Nodes[0], "operator", "lockout", "add", "--node", "e3"); err == nil || !strings.Contains(out, "Replace the secret") {
		t.Errorf("locking out a host with the secret: %v\n%s", err, out)
	}
	next := c.Operator("tls-secret")
	c.Must(os.WriteFile(secret, []byte(next), 0o600))
	authorities, err := pki.ParseSecrets([]byte(next))
	c.Must(err)
	soon(c, "the voter uses the new secret", func() bool {
		out, _, _ := c.Run(10*time.Second, c.Nodes[0], "status", "--json")
		return strings.Contains(out, pki.Fingerprint(authorities[0].Cert))
	})
	again := c.StartRemote("e4", nil, withSecret...)
	soon(c, "the old secret is rejected", func() bool { return strings.Contains(harness.LastLines(again.Log, 50), "untrusted CA") })
	neighbor.Kill()
	c.ExpectAdmitted(c.StartRemote("e2", nil, append(newToken("--single-use"), "--data-dir", neighbor.Data)...))

	// Step 6: admit a replacement under the old name.
	c.ExpectAdmitted(c.StartRemote("e1", nil, newToken("--single-use")...))
}

func TestLockout_SiteWithCertificatesFromFiles(t *testing.T) {
	t.Parallel()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	keyDER, _ := x509.MarshalPKCS8PrivateKey(key)
	file := func(kind string, der []byte, err error) string {
		path := filepath.Join(t.TempDir(), "pem")
		if err == nil {
			err = os.WriteFile(path, pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}), 0o600)
		}
		if err != nil {
			t.Fatal(err)
		}
		return path
	}
	ca := &x509.Certificate{Subject: pkix.Name{CommonName: "CA"}, NotAfter: time.Now().AddDate(1, 0, 0), IsCA: true, BasicConstraintsValid: true}
	der, err := x509.CreateCertificate(rand.Reader, ca, ca, key.Public(), key)
	caFile, keyFile := file("CERTIFICATE", der, err), file("PRIVATE KEY", keyDER, nil)
	issue := func(site string, role command.Role, name string) []string {
		der, err := x509.CreateCertificate(rand.Reader, &x509.Certificate{
			Subject: pkix.Name{CommonName: name}, NotBefore: time.Now(), NotAfter: ca.NotAfter, URIs: []*url.URL{pki.Name{Site: site, Role: role, Node: name}.URI()},
		}, ca, key.Public(), key)
		return []string{"--tls", "files", "--tls-ca", caFile, "--tls-key", keyFile, "--tls-cert", file("CERTIFICATE", der, err)}
	}
	c, operator := startSecured(t, func(c *harness.Cluster) []string { return issue(c.Nodes[0].Site, command.RoleVoter, c.Nodes[0].Name) })
	first, spare := issue("east", command.RoleLearner, "e1"), issue("east", command.RoleLearner, "e2")
	stolen := c.ExpectAdmitted(c.StartRemote("e1", nil, first...))
	for _, wrong := range [][]string{{"--site", c.Nodes[0].Site}, {"--site", "eats"}, {"--node", "e9"}, {"--node", c.Nodes[0].Name}} {
		if out, _, err := c.Run(30*time.Second, c.Nodes[0], append([]string{"operator", "lockout", "add"}, wrong...)...); err == nil {
			t.Fatalf("lockout add %v succeeded: %s", wrong, out)
		}
	}
	operator("lockout", "add", "--site", "east")
	lockedOut := time.Now().Unix()
	expectRejected(c, stolen, "removed")
	expectRejected(c, c.StartRemote("e1", nil, first...), "locked out")
	expectRejected(c, c.StartRemote("e2", nil, spare...), "locked out")
	soon(c, "a certificate can have a later date", func() bool { return time.Now().Unix() > lockedOut })
	c.ExpectAdmitted(c.StartRemote("e1", nil, issue("east", command.RoleLearner, "e1")...))
	operator("lockout", "lift", "east")
	c.ExpectAdmitted(c.StartRemote("e2", nil, spare...))
}

func TestLockout_ReportsTheGapWithoutTLS(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, harness.Voters[:1])
	c.ExpectAdmitted(c.StartRemote("e1", nil))
	if out, _, err := c.Run(30*time.Second, c.Nodes[0], "operator", "lockout", "add", "--node", "e1"); err == nil || !strings.Contains(out, "does not require TLS") {
		t.Errorf("got %v\n%s", err, out)
	}
}

func TestRemovePeer_InvalidatesRenewedCopiesOfTheCertificate(t *testing.T) {
	t.Parallel()
	c, operator, secret := startWithSecret(t)
	e1 := c.ExpectAdmitted(c.StartRemote("e1", nil, harness.JoinWith(c.Operator("join-token", "--site", "east", "--tls-secret-file", secret))...))
	copied := e1
	for range 2 {
		copied = expectRejected(c, c.StartRemote("e1", copied, "--tls", "auto"), "in use")
	}
	operator("remove-peer", "--id", "e1")
	expectRejected(c, c.StartRemote("e1", copied, "--tls", "auto"), "was removed")
}

func TestJoinToken_SingleUseListAndRevoke(t *testing.T) {
	t.Parallel()
	c, operator, secret := startWithSecret(t)
	create := func(flags ...string) (text, id string) {
		text = operator(append([]string{"join-token", "--site", "east", "--tls-secret-file", secret}, flags...)...)
		token, err := pki.ParseToken(text)
		c.Must(err)
		return text, token.ID
	}
	once, _ := create("--single-use")
	c.ExpectAdmitted(c.StartRemote("e1", nil, harness.JoinWith(once)...))
	expectRejected(c, c.StartRemote("e2", nil, harness.JoinWith(once)...), "already used")

	registered, id := create("--register")
	if list := operator("join-token", "list"); !strings.Contains(list, id) || !strings.Contains(list, "used by e1-") {
		t.Errorf("the list is\n%s", list)
	}
	operator("join-token", "revoke", id)
	unregistered, _ := create()
	operator("join-token", "revoke", unregistered)
	for i, token := range []string{registered, unregistered} {
		expectRejected(c, c.StartRemote(fmt.Sprint("x", i), nil, harness.JoinWith(token)...), "was revoked")
	}
}

// This test follows "Rotate the CA" in docs/operate/tls.md.
func TestCARotation_KeepsHTTPSClientsWorking(t *testing.T) {
	t.Parallel()
	var secret string
	https := harness.FreePort(t)
	c, _ := startSecured(t, func(c *harness.Cluster) []string {
		secret = c.NewSecret()
		return append(c.WithTLS(c.Nodes[0], secret), "--https", https)
	})
	caFile := filepath.Join(c.Dir, "ca.pem")
	old, err := os.ReadFile(secret)
	c.Must(err)
	next := pki.NewSecret()
	for _, secrets := range []string{next + "\n" + string(old), next} {
		// Before each change of the secret file, give the client the CAs of the current file, so
		// that the client is always one step behind the node.
		c.Must(os.WriteFile(caFile, []byte(c.Operator("ca", "--tls-secret-file", secret)), 0o600))
		c.Must(os.WriteFile(secret, []byte(secrets), 0o600))
		soon(c, "the node has reloaded the secret file", func() bool {
			status, ok := c.Nodes[0].Status()
			return ok && len(status.TLS.Authorities) == len(strings.Fields(secrets))
		})
		c.Operator("list-peers", "--http-addr", "https://"+https, "--ca-file", caFile)
	}
}

func TestJoinToken_GivesNoVoterCertificateToARemoteSite(t *testing.T) {
	t.Parallel()
	c, operator, secret := startWithSecret(t)
	words := strings.Fields(operator("join-token", "--site", "east", "--role", "voter", "--single-use", "--tls-secret-file", secret))
	token := harness.JoinWith(words[len(words)-1])
	h := expectRejected(c, c.StartRemote("e1", nil, append(token, "--home")...), "voters must be in the home site")
	if _, err := os.Stat(filepath.Join(h.Data, ".tls", "node.pem")); err == nil {
		t.Fatal("the rejected host has a certificate")
	}
	c.ExpectAdmitted(c.StartRemote("e1", nil, token...))
}
