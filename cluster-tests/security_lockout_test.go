package clustertests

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
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/security/pki"
)

// remoteHost is a learner that the cluster does not supervise, so its process may exit.
type remoteHost struct {
	*node
	process *os.Process
	exited  chan struct{}
}

// startRemote starts a learner at site east. If copyOf is set, the learner's data directory starts with a copy of that
// host's certificate.
func (c *cluster) startRemote(name string, copyOf *remoteHost, flags ...string) *remoteHost {
	c.t.Helper()
	dir := c.t.TempDir()
	h := &remoteHost{node: &node{http: freePort(c.t), data: filepath.Join(dir, "data"), log: filepath.Join(dir, "log")}, exited: make(chan struct{})}
	h.name = name
	if copyOf != nil {
		c.must(os.CopyFS(filepath.Join(h.data, ".tls"), os.DirFS(filepath.Join(copyOf.data, ".tls"))))
	}
	log, err := os.Create(h.log)
	c.must(err)
	defer log.Close()
	cmd := exec.Command(c.bin, slices.Concat([]string{
		"agent", "--node", name, "--site", "east", "--data-dir", h.data, "--http", h.http, "--raft", freePort(c.t), "--join", c.nodes[0].raft,
	}, flags)...)
	cmd.Stderr, cmd.SysProcAttr = log, dieWithParent()
	c.must(cmd.Start())
	h.process = cmd.Process
	go func() { _ = cmd.Wait(); close(h.exited) }()
	c.t.Cleanup(h.kill)
	return h
}

func (h *remoteHost) kill() {
	_ = h.process.Kill()
	<-h.exited
}

// expectAdmitted waits until the host can write.
func (c *cluster) expectAdmitted(h *remoteHost) *remoteHost {
	c.t.Helper()
	if !eventually(30*time.Second, func() bool { ready, _ := h.ready(); return ready && put(h.node, "from/"+h.name, "1", "").ok }) {
		c.t.Fatalf("%s was not admitted:\n%s", h.name, lastLines(h.log, 5))
	}
	return h
}

// expectRejected waits until the host has exited with the given reason.
func (c *cluster) expectRejected(h *remoteHost, reason string) *remoteHost {
	c.t.Helper()
	select {
	case <-h.exited:
	case <-time.After(30 * time.Second):
		c.t.Fatalf("%s still runs:\n%s", h.name, lastLines(h.log, 5))
	}
	if log := lastLines(h.log, 5); !strings.Contains(log, reason) {
		c.t.Fatalf("%s was not rejected with %q:\n%s", h.name, reason, log)
	}
	return h
}

// startSecured starts a single voter with the flags that tls returns, and waits until the cluster requires TLS.
func startSecured(t *testing.T, tls func(*cluster) []string) (c *cluster, operator func(args ...string) string) {
	c = newCluster(t, voters[:1])
	n := c.nodes[0]
	n.args = append(n.args, tls(c)...)
	c.start(n)
	c.waitReady(n)
	operator = func(args ...string) string {
		t.Helper()
		return c.operator(append(args, "--http-addr", n.http)...)
	}
	c.soon("TLS is required", func() bool { return strings.Contains(operator("tls"), command.TLSRequired) })
	return c, operator
}

func startWithSecret(t *testing.T) (c *cluster, operator func(args ...string) string, secret string) {
	c, operator = startSecured(t, func(c *cluster) []string {
		secret = c.newSecret()
		return c.withTLS(c.nodes[0], secret)
	})
	return c, operator, secret
}

func joinWith(token string) []string { return []string{"--tls", "auto", "--join-token", token} }

// This test follows "A host was stolen" in docs/guides/stolen-host.md.
func TestRunbook_AHostWasStolen(t *testing.T) {
	t.Parallel()
	c, operator, secret := startWithSecret(t)
	newToken := func(flags ...string) []string {
		return joinWith(operator(append([]string{"join-token", "--site", "east", "--tls-secret-file", secret}, flags...)...))
	}
	token := newToken()
	stolen, neighbor := c.expectAdmitted(c.startRemote("e1", nil, token...)), c.expectAdmitted(c.startRemote("e2", nil, token...))
	// These two hosts obtain certificates before the lockout, without becoming members.
	renewed := c.expectRejected(c.startRemote("e1", stolen, "--tls", "auto"), "in use")
	renamed := c.expectRejected(c.startRemote("x1", nil, append(token, "--datacenter", "other")...), "datacenter")

	// Step 1: lock the host out.
	operator("lockout", "add", "--node", "e1")
	c.expectRejected(stolen, "removed")
	c.expectRejected(c.startRemote("e1", stolen, token...), "locked out")
	c.expectRejected(c.startRemote("e1", renewed, "--tls", "auto"), "locked out")
	c.expectRejected(c.startRemote("x1", renamed, "--tls", "auto"), "locked out")
	c.expectRejected(c.startRemote("x2", nil, token...), "locked out")
	c.expectAdmitted(neighbor)

	// Step 2: check the members.
	if peers, lockouts := operator("list-peers"), operator("lockout", "list"); strings.Contains(peers, "e1-") || !strings.Contains(lockouts, "east/e1") {
		t.Errorf("peers:\n%s\nlockouts:\n%s", peers, lockouts)
	}

	// Step 3: a host that held the secret stays out only after the secret is replaced.
	old := filepath.Join(c.dir, "stolen-secret")
	text, err := os.ReadFile(secret)
	c.must(err)
	c.must(os.WriteFile(old, text, 0o600))
	withSecret := []string{"--tls", "auto", "--tls-secret-file", old}
	c.expectAdmitted(c.startRemote("e3", nil, withSecret...))
	if out, _, err := c.run(30*time.Second, c.nodes[0], "operator", "lockout", "add", "--node", "e3"); err == nil || !strings.Contains(out, "Replace the secret") {
		t.Errorf("locking out a host with the secret: %v\n%s", err, out)
	}
	next := c.operator("tls-secret")
	c.must(os.WriteFile(secret, []byte(next), 0o600))
	authorities, err := pki.ParseSecrets([]byte(next))
	c.must(err)
	c.soon("the voter uses the new secret", func() bool {
		out, _, _ := c.run(10*time.Second, c.nodes[0], "status", "--json")
		return strings.Contains(out, pki.Fingerprint(authorities[0].Cert))
	})
	again := c.startRemote("e4", nil, withSecret...)
	c.soon("the old secret is rejected", func() bool { return strings.Contains(lastLines(again.log, 50), "untrusted CA") })
	neighbor.kill()
	c.expectAdmitted(c.startRemote("e2", nil, append(newToken("--single-use"), "--data-dir", neighbor.data)...))

	// Step 6: admit a replacement under the old name.
	c.expectAdmitted(c.startRemote("e1", nil, newToken("--single-use")...))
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
	c, operator := startSecured(t, func(c *cluster) []string { return issue(c.nodes[0].site, command.RoleVoter, c.nodes[0].name) })
	first, spare := issue("east", command.RoleLearner, "e1"), issue("east", command.RoleLearner, "e2")
	stolen := c.expectAdmitted(c.startRemote("e1", nil, first...))
	for _, wrong := range [][]string{{"--site", c.nodes[0].site}, {"--site", "eats"}, {"--node", "e9"}, {"--node", c.nodes[0].name}} {
		if out, _, err := c.run(30*time.Second, c.nodes[0], append([]string{"operator", "lockout", "add"}, wrong...)...); err == nil {
			t.Fatalf("lockout add %v succeeded: %s", wrong, out)
		}
	}
	operator("lockout", "add", "--site", "east")
	lockedOut := time.Now().Unix()
	c.expectRejected(stolen, "removed")
	c.expectRejected(c.startRemote("e1", nil, first...), "locked out")
	c.expectRejected(c.startRemote("e2", nil, spare...), "locked out")
	c.soon("a certificate can have a later date", func() bool { return time.Now().Unix() > lockedOut })
	c.expectAdmitted(c.startRemote("e1", nil, issue("east", command.RoleLearner, "e1")...))
	operator("lockout", "lift", "east")
	c.expectAdmitted(c.startRemote("e2", nil, spare...))
}

func TestLockout_ReportsTheGapWithoutTLS(t *testing.T) {
	t.Parallel()
	c := startCluster(t, voters[:1])
	c.expectAdmitted(c.startRemote("e1", nil))
	if out, _, err := c.run(30*time.Second, c.nodes[0], "operator", "lockout", "add", "--node", "e1"); err == nil || !strings.Contains(out, "does not require TLS") {
		t.Errorf("got %v\n%s", err, out)
	}
}

func TestRemovePeer_InvalidatesRenewedCopiesOfTheCertificate(t *testing.T) {
	t.Parallel()
	c, operator, secret := startWithSecret(t)
	e1 := c.expectAdmitted(c.startRemote("e1", nil, joinWith(c.operator("join-token", "--site", "east", "--tls-secret-file", secret))...))
	copied := e1
	for range 2 {
		copied = c.expectRejected(c.startRemote("e1", copied, "--tls", "auto"), "in use")
	}
	operator("remove-peer", "--id", "e1")
	c.expectRejected(c.startRemote("e1", copied, "--tls", "auto"), "was removed")
}

func TestJoinToken_SingleUseListAndRevoke(t *testing.T) {
	t.Parallel()
	c, operator, secret := startWithSecret(t)
	create := func(flags ...string) (text, id string) {
		text = operator(append([]string{"join-token", "--site", "east", "--tls-secret-file", secret}, flags...)...)
		token, err := pki.ParseToken(text)
		c.must(err)
		return text, token.ID
	}
	once, _ := create("--single-use")
	c.expectAdmitted(c.startRemote("e1", nil, joinWith(once)...))
	c.expectRejected(c.startRemote("e2", nil, joinWith(once)...), "already used")

	registered, id := create("--register")
	if list := operator("join-token", "list"); !strings.Contains(list, id) || !strings.Contains(list, "used by e1-") {
		t.Errorf("the list is\n%s", list)
	}
	operator("join-token", "revoke", id)
	unregistered, _ := create()
	operator("join-token", "revoke", unregistered)
	for i, token := range []string{registered, unregistered} {
		c.expectRejected(c.startRemote(fmt.Sprint("x", i), nil, joinWith(token)...), "was revoked")
	}
}

// This test follows "Rotate the CA" in docs/guides/enable-tls.md.
func TestCARotation_KeepsHTTPSClientsWorking(t *testing.T) {
	t.Parallel()
	var secret string
	https := freePort(t)
	c, _ := startSecured(t, func(c *cluster) []string {
		secret = c.newSecret()
		return append(c.withTLS(c.nodes[0], secret), "--https", https)
	})
	caFile := filepath.Join(c.dir, "ca.pem")
	old, err := os.ReadFile(secret)
	c.must(err)
	next := pki.NewSecret()
	for _, secrets := range []string{next + "\n" + string(old), next} {
		// Before each change of the secret file, give the client the CAs of the current file, so
		// that the client is always one step behind the node.
		c.must(os.WriteFile(caFile, []byte(c.operator("ca", "--tls-secret-file", secret)), 0o600))
		c.must(os.WriteFile(secret, []byte(secrets), 0o600))
		c.soon("the node has reloaded the secret file", func() bool {
			status, ok := c.nodes[0].status()
			return ok && len(status.TLS.Authorities) == len(strings.Fields(secrets))
		})
		c.operator("list-peers", "--http-addr", "https://"+https, "--ca-file", caFile)
	}
}

func TestJoinToken_GivesNoVoterCertificateToARemoteSite(t *testing.T) {
	t.Parallel()
	c, operator, secret := startWithSecret(t)
	words := strings.Fields(operator("join-token", "--site", "east", "--role", "voter", "--single-use", "--tls-secret-file", secret))
	token := joinWith(words[len(words)-1])
	h := c.expectRejected(c.startRemote("e1", nil, append(token, "--home")...), "voters must be in the home site")
	if _, err := os.Stat(filepath.Join(h.data, ".tls", "node.pem")); err == nil {
		t.Fatal("the rejected host has a certificate")
	}
	c.expectAdmitted(c.startRemote("e1", nil, token...))
}
