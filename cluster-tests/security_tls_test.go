package clustertests

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/devtools/bench"
	"github.com/holdfast-db/holdfast/internal/security/pki"
)

// operator runs `holdfast operator` with args and returns its output.
func (c *cluster) operator(args ...string) string {
	c.t.Helper()
	out, err := exec.Command(c.bin, append([]string{"operator"}, args...)...).CombinedOutput()
	if err != nil {
		c.t.Fatalf("operator %s: %v: %s", strings.Join(args, " "), err, out)
	}
	return strings.TrimSpace(string(out))
}

// withTLS returns the TLS flags for a node. Nodes that may vote get the cluster's secret, and other
// nodes get a join token.
func (c *cluster) withTLS(n *node, secretFile string) []string {
	if n.role.MayVote() {
		return []string{"--tls", "auto", "--tls-secret-file", secretFile}
	}
	return []string{"--tls", "auto", "--join-token", c.operator("join-token", "--site", n.site, "--tls-secret-file", secretFile)}
}

// soon fails the test unless the given function returns true within 30 seconds.
func (c *cluster) soon(what string, is func() bool) {
	c.t.Helper()
	if !eventually(30*time.Second, is) {
		c.t.Fatalf("%s: not within 30 s", what)
	}
}

// withTLSOn enables TLS on all nodes and gives each member the cluster's secret; see agentEnv.
func withTLSOn(c *cluster) {
	c.secure = []string{"--tls", "auto"}
	c.env = append(c.env, "HOLDFAST_TLS_SECRET="+testSecret)
}

// agentEnv returns the variables of a node's process. An edge may not have the cluster's secret, so it
// gets a join token in its place.
func (c *cluster) agentEnv(n *node) ([]string, error) {
	i := slices.Index(c.env, "HOLDFAST_TLS_SECRET="+testSecret)
	if i < 0 || !n.isEdge() {
		return c.env, nil
	}
	authorities, err := pki.ParseSecrets([]byte(testSecret))
	if err != nil {
		return nil, err
	}
	token, err := authorities.NewToken(command.RoleEdge, n.site, time.Now().Add(time.Hour))
	return slices.Replace(slices.Clone(c.env), i, i+1, "HOLDFAST_JOIN_TOKEN="+token), err
}

const testSecret = "the secret of a cluster under test"

func (c *cluster) newSecret() (file string) {
	c.t.Helper()
	file = filepath.Join(c.dir, "secret")
	if err := os.WriteFile(file, []byte(c.operator("tls-secret")), 0o600); err != nil {
		c.t.Fatal(err)
	}
	return file
}

// A running cluster switches to TLS node by node, and back again, without a failed request. Once
// all nodes use TLS, a node without it is rejected, and both sides report the reason.
func TestTLS_CanBeEnabledAndDisabledOnRunningCluster(t *testing.T) {
	t.Parallel()
	c := startCluster(t, append(slices.Clone(voters), threeSites[3]))
	secret := c.newSecret()
	p := c.startProbes(c.nodes...)
	restart := func(n *node, flags ...string) {
		p.awaitResponses(c, 20)
		p.leave(n)
		c.stop(n)
		n.args = append(c.agentArgs(n), flags...)
		c.start(n)
		c.waitReady(n)
		c.waitHealthy(n)
		p.comeBack(n)
	}
	leader := c.waitLeader()
	order := append(c.others(leader), leader)
	// Learners restart first, as in any rolling restart. At that point no voter can issue them a
	// certificate yet.
	slices.SortStableFunc(order, func(a, b *node) int { return strings.Compare(string(a.role), string(b.role)) })
	from := time.Now()
	for _, n := range order {
		if now := c.operator("tls", "--http-addr", n.http); !strings.Contains(now, "undecided") {
			t.Errorf("before %s has TLS: %s", n, now)
		}
		if n == order[len(order)-1] {
			c.expect(n, false, "a voter runs without it", "operator", "tls", command.TLSRequired)
		}
		restart(n, c.withTLS(n, secret)...)
	}
	c.soon("TLS is required", func() bool {
		return strings.Contains(c.operator("tls", "--http-addr", order[0].http), command.TLSRequired)
	})

	stranger := order[0] // a learner, because a voter would not start
	p.leave(stranger)
	c.stop(stranger)
	stranger.args = c.agentArgs(stranger)
	c.start(stranger)
	c.soon("both sides say that a node has no TLS", func() bool {
		theirs, err := os.ReadFile(stranger.log)
		c.must(err)
		for _, n := range c.others(stranger) {
			ours, err := os.ReadFile(n.log)
			c.must(err)
			if strings.Contains(string(ours), "does not use TLS") && strings.Contains(string(theirs), "requires TLS between nodes") {
				return true
			}
		}
		return false
	})
	for about, n := range map[string]*node{"does not use TLS": leader, "requires TLS between nodes": stranger} {
		c.soon(fmt.Sprintf("the status of %s says %q", n, about), func() bool {
			out, err := exec.Command(c.bin, "status", "--http-addr", n.http).CombinedOutput()
			return err == nil && strings.Contains(string(out), about)
		})
	}
	c.stop(stranger)
	stranger.args = append(stranger.args, c.withTLS(stranger, secret)...)
	c.start(stranger)
	c.waitReady(stranger)
	c.waitHealthy(stranger)
	p.comeBack(stranger)

	c.operator("tls", command.TLSOptional, "--http-addr", leader.http)
	for _, n := range order {
		restart(n)
	}
	c.soon("the cluster may move to TLS again", func() bool {
		return strings.Contains(c.operator("tls", "--http-addr", order[0].http), "undecided")
	})
	p.awaitResponses(c, 20)
	p.checkLatency(from, time.Now())
	p.stop()
	c.waitInSync(30 * time.Second)
}

// In a cluster that uses TLS from the start, a learner joins with only a join token and gets only a
// learner's permissions. The HTTPS port serves clients that trust the cluster's CA.
func TestTLS_EnabledFromFirstStart(t *testing.T) {
	t.Parallel()
	c := newCluster(t, append(slices.Clone(voters), threeSites[3]))
	secret := c.newSecret()
	ca := filepath.Join(c.dir, "ca.pem")
	if err := os.WriteFile(ca, []byte(c.operator("ca", "--tls-secret-file", secret)), 0o600); err != nil {
		t.Fatal(err)
	}
	https := map[*node]string{}
	for _, n := range c.nodes {
		https[n] = freePort(t)
		n.args = append(n.args, c.withTLS(n, secret)...)
		n.args = append(n.args, "--https", https[n])
		c.start(n)
	}
	for _, n := range c.nodes {
		c.waitReady(n)
	}
	holdfast := func(n *node, args ...string) (string, error) {
		args = append(args, "--http-addr", "https://"+https[n], "--ca-file", ca)
		out, err := exec.Command(c.bin, args...).CombinedOutput()
		return string(out), err
	}
	e1 := c.node("e1")
	if out, err := holdfast(e1, "kv", "put", "a", "1"); err != nil {
		t.Errorf("a write at the learner: %v: %s", err, out)
	}
	for _, n := range c.nodes {
		if out, err := holdfast(n, "kv", "get", "--consistent", "a"); err != nil || strings.TrimSpace(out) != "1" {
			t.Errorf("%s answers %q, %v", n, out, err)
		}
	}
	if out, err := holdfast(e1, "status"); err != nil || !strings.Contains(out, "holdfast://east/learner/e1-") {
		t.Errorf("status: %v: %s", err, out)
	}
	if out, err := holdfast(e1, "operator", "transfer-leader"); err == nil || !strings.Contains(out, "learner") {
		t.Errorf("a learner has leadership handed over: %v: %s", err, out)
	}
	c.soon("a client without the authority is told of the certificate", func() bool {
		out, err := exec.Command(c.bin, "kv", "get", "a", "--http-addr", "https://"+https[e1]).CombinedOutput()
		return err != nil && strings.Contains(string(out), "certificate")
	})
	c.soon("TLS is required", func() bool { return strings.Contains(c.operator("tls", "--http-addr", e1.http), command.TLSRequired) })

	// After its first start, the learner no longer needs the token.
	c.stop(e1)
	e1.args = append(c.agentArgs(e1), "--tls", "auto")
	c.start(e1)
	c.waitReady(e1)
	for i := range 10 {
		if w := put(e1, fmt.Sprintf("b/%d", i), "1", ""); !w.ok {
			t.Errorf("%+v", w)
		}
	}
	c.waitInSync(30 * time.Second)
}

// When the home site is lost, a site whose learner has the TLS secret can be promoted. Promoting a
// site without the secret fails with an error that names the missing flag.
func TestPromoteSite_RequiresTLSSecret(t *testing.T) {
	t.Parallel()
	c := newCluster(t, threeSites)
	secret := c.newSecret()
	east, west := c.node("e1"), c.node("w1")
	for _, n := range c.nodes {
		if n == west {
			n.args = append(n.args, "--tls", "auto", "--tls-secret-file", secret)
		} else {
			n.args = append(n.args, c.withTLS(n, secret)...)
		}
		c.start(n)
	}
	for _, n := range c.nodes {
		c.waitReady(n)
	}
	if w := put(west, "a", "1", ""); !w.ok {
		t.Fatalf("%+v", w)
	}
	c.waitInSync(30 * time.Second)
	c.kill(c.voters()...)
	c.soon("the plan for a site without the secret is rejected", func() bool {
		_, errs, err := c.run(10*time.Second, east, "operator", "promote-site", "east")
		return err != nil && strings.Contains(errs, "--tls-secret-file")
	})
	c.promote(west, "west")
	c.soon("the new home takes writes", func() bool { return put(west, "b", "1", "").ok })
	c.soon("the other site follows it", func() bool {
		a, err := read(east, "b", "stale")
		return err == nil && len(a.entries) == 1
	})
	c.nodes = []*node{east, west} // the old voters would have to rejoin
	west.role = command.RoleVoter
}

// A node can run without any plaintext port. Local clients use a Unix socket, and remote clients
// present a certificate.
func TestTLS_NodeRunsWithoutPlaintextPort(t *testing.T) {
	t.Parallel()
	c := newCluster(t, voters[:1])
	n, secret, socket, https := c.nodes[0], c.newSecret(), filepath.Join(c.dir, "client.sock"), freePort(t)
	file := func(name string, b []byte) string {
		t.Helper()
		path := filepath.Join(c.dir, name)
		if err := os.WriteFile(path, b, 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	ca := file("ca.pem", []byte(c.operator("ca", "--tls-secret-file", secret)))
	cmd := exec.Command(c.bin, "agent", "--node", "n1", "--site", "home", "--home", "--data-dir", n.data, "--raft", n.raft, "--bootstrap-expect", "1", "--acl", "--acl-default", "allow",
		"--http", "unix://"+socket, "--https", https, "--tls", "auto", "--tls-secret-file", secret, "--client-ca", ca)
	log, err := os.Create(n.log)
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	cmd.Stderr, cmd.SysProcAttr = log, dieWithParent()
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	defer func() {
		cmd.Process.Signal(os.Interrupt)
		if err := cmd.Wait(); err != nil {
			t.Errorf("%v\n%s", err, lastLines(n.log, 5))
		}
	}()
	c.nodes = nil // the harness cannot reach this node over plain HTTP

	holdfast := func(args ...string) (string, error) {
		out, err := exec.Command(c.bin, args...).CombinedOutput()
		return strings.TrimSpace(string(out)), err
	}
	c.soon("the node serves at its socket", func() bool {
		_, err := holdfast("status", "--ready", "--http-addr", "unix://"+socket)
		return err == nil
	})
	if out, err := holdfast("kv", "put", "a", "1", "--http-addr", "unix://"+socket); err != nil {
		t.Errorf("a write at the socket: %v: %s", err, out)
	}
	b, err := os.ReadFile(secret)
	if err != nil {
		t.Fatal(err)
	}
	authorities, err := pki.ParseSecrets(b)
	if err != nil {
		t.Fatal(err)
	}
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	chain, err := authorities.Issue(key.Public(), pki.Name{Site: "home", Role: command.RoleLearner, Node: "client"}, nil, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		t.Fatal(err)
	}
	crt := file("client.crt", pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: chain[0]}))
	keyFile := file("client.key", pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}))
	if out, err := holdfast("kv", "get", "a", "--http-addr", "https://"+https, "--ca-file", ca, "--client-cert", crt, "--client-key", keyFile); err != nil || out != "1" {
		t.Errorf("with a certificate: %v: %s", err, out)
	}
	// A connection stays encrypted across many requests.
	res, err := bench.RunIn(exec.Command(c.bin, "bench", "--json", "--connections", "1", "--keys", "1", "--mix", "stale", "--count", "200", "--warm-up", "0s",
		"--http-addr", "https://"+https, "--ca-file", ca, "--client-cert", crt, "--client-key", keyFile), bench.Config{})
	if err != nil || res.Operations[0].Count != 200 || len(failures("", res.Operations[0])) > 0 {
		t.Errorf("many requests on a connection: %+v, %v", res, err)
	}
	if out, err := holdfast("kv", "get", "a", "--http-addr", "https://"+https, "--ca-file", ca); err == nil {
		t.Errorf("without a certificate: %s", out)
	}

	// A client certificate authenticates as the token that names it.
	self := func() string {
		t.Helper()
		out, err := holdfast("acl", "token", "read", "self", "--http-addr", "https://"+https, "--ca-file", ca, "--client-cert", crt, "--client-key", keyFile)
		if err != nil {
			t.Errorf("who am I: %v: %s", err, out)
		}
		return out
	}
	if out := self(); !strings.Contains(out, "Anonymous") {
		t.Errorf("a certificate that stands for nobody is of %s", out)
	}
	leaf, err := x509.ParseCertificate(chain[0])
	if err != nil {
		t.Fatal(err)
	}
	var root client.Token
	out, err := holdfast("acl", "bootstrap", "--json", "--http-addr", "unix://"+socket)
	if err == nil {
		err = json.Unmarshal([]byte(out), &root)
	}
	if err == nil {
		out, err = holdfast("acl", "token", "create", "--description", "by certificate", "--certificate", leaf.Subject.CommonName, "--http-addr", "unix://"+socket, "--token", root.SecretID)
	}
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	if out := self(); !strings.Contains(out, "by certificate") {
		t.Errorf("a certificate that stands for a token is of %s", out)
	}
}

// When a CA is removed from the secret file, learners stop trusting it too, and a node that has
// only that CA loses its connections.
func TestCARotation_RemovedCAIsNoLongerTrusted(t *testing.T) {
	t.Parallel()
	c := newCluster(t, threeSites)
	secret, forgotten := c.newSecret(), filepath.Join(c.dir, "forgotten")
	old, err := os.ReadFile(secret)
	c.must(err)
	c.must(os.WriteFile(forgotten, old, 0o600))
	west := c.node("w1")
	for _, n := range c.nodes {
		if n == west {
			n.args = append(n.args, "--tls", "auto", "--tls-secret-file", forgotten)
		} else {
			n.args = append(n.args, c.withTLS(n, secret)...)
		}
		c.start(n)
	}
	for _, n := range c.nodes {
		c.waitReady(n)
	}
	next := pki.NewSecret()
	both := next + "\n" + string(old)
	authorities, err := pki.ParseSecrets([]byte(both))
	c.must(err)
	for _, text := range []string{both, next} {
		c.must(os.WriteFile(secret, []byte(text), 0o600))
		for _, n := range c.others(west) {
			c.soon(fmt.Sprintf("%s follows the file", n), func() bool {
				out, _, _ := c.run(10*time.Second, n, "status", "--json")
				trusts := func(k int) bool { return strings.Contains(out, pki.Fingerprint(authorities[k].Cert)) }
				return trusts(0) && trusts(1) == (text == both)
			})
		}
	}
	c.soon("the node of the old authority is cut off", func() bool {
		out, _, _ := c.run(10*time.Second, west, "status", "--json")
		return strings.Contains(out, "cut-off")
	})
	c.must(os.WriteFile(forgotten, []byte(next), 0o600))
	c.waitInSync(30 * time.Second)
}

func TestTLS_IsNotTurnedOffByAForgottenFlag(t *testing.T) {
	t.Parallel()
	c := newCluster(t, voters[:1])
	n := c.nodes[0]
	n.args = append(n.args, c.withTLS(n, c.newSecret())...)
	c.start(n)
	c.waitReady(n)
	c.operator("tls", command.TLSRequired, "--http-addr", n.http)
	c.stop(n)

	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	if out, err := exec.CommandContext(ctx, c.bin, c.agentArgs(n)...).CombinedOutput(); err == nil || !strings.Contains(string(out), "--tls off") {
		t.Fatalf("a start without --tls: %v: %s", err, out)
	}

	n.args = append(c.agentArgs(n), "--tls", "off")
	c.start(n)
	c.expectSoon(n, true, "undecided", "operator", "tls")
}
