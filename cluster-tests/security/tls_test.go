package security

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cluster-tests/harness"
	"github.com/holdfast-db/holdfast/cmd/holdfast/devtools/bench"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/security/pki"
	"github.com/holdfast-db/holdfast/internal/acl"
)

// soon fails the test unless the given function returns true within 30 seconds.
func soon(c *harness.Cluster, what string, is func() bool) {
	c.T.Helper()
	if !harness.Eventually(30*time.Second, is) {
		c.T.Fatalf("%s: not within 30 s", what)
	}
}

// A running cluster switches to TLS node by node, and back again, without a failed request. Once
// all nodes use TLS, a node without it is rejected, and both sides report the reason.
func TestTLS_CanBeEnabledAndDisabledOnRunningCluster(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, append(slices.Clone(harness.Voters), harness.ThreeSites[3]))
	secret := c.NewSecret()
	p := c.StartProbes(c.Nodes...)
	restart := func(n *harness.Node, flags ...string) {
		p.AwaitResponses(c, 20)
		p.Leave(n)
		c.Stop(n)
		n.Args = append(c.AgentArgs(n), flags...)
		c.Start(n)
		c.WaitReady(n)
		c.WaitHealthy(n)
		p.ComeBack(n)
	}
	leader := c.WaitLeader()
	order := append(c.Others(leader), leader)
	// Learners restart first, as in any rolling restart. At that point no voter can issue them a
	// certificate yet.
	slices.SortStableFunc(order, func(a, b *harness.Node) int { return strings.Compare(string(a.Role), string(b.Role)) })
	for _, n := range order {
		if now := c.Operator("tls", "--http-addr", n.HTTP); !strings.Contains(now, "undecided") {
			t.Errorf("before %s has TLS: %s", n, now)
		}
		if n == order[len(order)-1] {
			c.Expect(n, false, "a voter runs without it", "operator", "tls", command.TLSRequired)
		}
		restart(n, c.WithTLS(n, secret)...)
	}
	soon(c, "TLS is required", func() bool {
		return strings.Contains(c.Operator("tls", "--http-addr", order[0].HTTP), command.TLSRequired)
	})

	stranger := order[0] // a learner, because a voter would not start
	p.Leave(stranger)
	c.Stop(stranger)
	stranger.Args = c.AgentArgs(stranger)
	c.Start(stranger)
	soon(c, "both sides say that a node has no TLS", func() bool {
		theirs, err := os.ReadFile(stranger.Log)
		c.Must(err)
		for _, n := range c.Others(stranger) {
			ours, err := os.ReadFile(n.Log)
			c.Must(err)
			if strings.Contains(string(ours), "does not use TLS") && strings.Contains(string(theirs), "requires TLS between nodes") {
				return true
			}
		}
		return false
	})
	for about, n := range map[string]*harness.Node{"does not use TLS": leader, "requires TLS between nodes": stranger} {
		soon(c, fmt.Sprintf("the status of %s says %q", n, about), func() bool {
			out, err := exec.Command(c.Bin, "status", "--http-addr", n.HTTP).CombinedOutput()
			return err == nil && strings.Contains(string(out), about)
		})
	}
	c.Stop(stranger)
	stranger.Args = append(stranger.Args, c.WithTLS(stranger, secret)...)
	c.Start(stranger)
	c.WaitReady(stranger)
	c.WaitHealthy(stranger)
	p.ComeBack(stranger)

	c.Operator("tls", command.TLSOptional, "--http-addr", leader.HTTP)
	for _, n := range order {
		restart(n)
	}
	soon(c, "the cluster may move to TLS again", func() bool {
		return strings.Contains(c.Operator("tls", "--http-addr", order[0].HTTP), "undecided")
	})
	p.AwaitResponses(c, 20)
	p.Stop()
	c.WaitInSync(30 * time.Second)
}

// In a cluster that uses TLS from the start, a learner joins with only a join token and gets only a
// learner's permissions. The HTTPS port serves clients that trust the cluster's CA.
func TestTLS_EnabledFromFirstStart(t *testing.T) {
	t.Parallel()
	c := harness.NewCluster(t, append(slices.Clone(harness.Voters), harness.ThreeSites[3]))
	secret := c.NewSecret()
	ca := filepath.Join(c.Dir, "ca.pem")
	if err := os.WriteFile(ca, []byte(c.Operator("ca", "--tls-secret-file", secret)), 0o600); err != nil {
		t.Fatal(err)
	}
	https := map[*harness.Node]string{}
	for _, n := range c.Nodes {
		https[n] = harness.FreePort(t)
		n.Args = append(n.Args, c.WithTLS(n, secret)...)
		n.Args = append(n.Args, "--https", https[n])
		c.Start(n)
	}
	for _, n := range c.Nodes {
		c.WaitReady(n)
	}
	holdfast := func(n *harness.Node, args ...string) (string, error) {
		args = append(args, "--http-addr", "https://"+https[n], "--ca-file", ca)
		out, err := exec.Command(c.Bin, args...).CombinedOutput()
		return string(out), err
	}
	e1 := c.Node("e1")
	if out, err := holdfast(e1, "kv", "put", "a", "1"); err != nil {
		t.Errorf("a write at the learner: %v: %s", err, out)
	}
	for _, n := range c.Nodes {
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
	soon(c, "a client without the authority is told of the certificate", func() bool {
		out, err := exec.Command(c.Bin, "kv", "get", "a", "--http-addr", "https://"+https[e1]).CombinedOutput()
		return err != nil && strings.Contains(string(out), "certificate")
	})
	soon(c, "TLS is required", func() bool { return strings.Contains(c.Operator("tls", "--http-addr", e1.HTTP), command.TLSRequired) })

	// After its first start, the learner no longer needs the token.
	c.Stop(e1)
	e1.Args = append(c.AgentArgs(e1), "--tls", "auto")
	c.Start(e1)
	c.WaitReady(e1)
	for i := range 10 {
		if w := harness.Put(e1, fmt.Sprintf("b/%d", i), "1", ""); !w.OK {
			t.Errorf("%+v", w)
		}
	}
	c.WaitInSync(30 * time.Second)
}

// When the home site is lost, a site whose learner has the TLS secret can be promoted. Promoting a
// site without the secret fails with an error that names the missing flag.
func TestPromoteSite_RequiresTLSSecret(t *testing.T) {
	t.Parallel()
	c := harness.NewCluster(t, harness.ThreeSites)
	secret := c.NewSecret()
	east, west := c.Node("e1"), c.Node("w1")
	for _, n := range c.Nodes {
		if n == west {
			n.Args = append(n.Args, "--tls", "auto", "--tls-secret-file", secret)
		} else {
			n.Args = append(n.Args, c.WithTLS(n, secret)...)
		}
		c.Start(n)
	}
	for _, n := range c.Nodes {
		c.WaitReady(n)
	}
	if w := harness.Put(west, "a", "1", ""); !w.OK {
		t.Fatalf("%+v", w)
	}
	c.WaitInSync(30 * time.Second)
	c.Kill(c.Voters()...)
	soon(c, "the plan for a site without the secret is rejected", func() bool {
		_, errs, err := c.Run(10*time.Second, east, "operator", "promote-site", "east")
		return err != nil && strings.Contains(errs, "--tls-secret-file")
	})
	c.Promote(west, "west")
	soon(c, "the new home takes writes", func() bool { return harness.Put(west, "b", "1", "").OK })
	soon(c, "the other site follows it", func() bool {
		a, err := harness.Read(east, "b", "stale")
		return err == nil && len(a.Entries) == 1
	})
	c.Nodes = []*harness.Node{east, west} // the old voters would have to rejoin
	west.Role = command.RoleVoter
}

// A node can run without any plaintext port. Local clients use a Unix socket, and remote clients
// present a certificate.
func TestTLS_NodeRunsWithoutPlaintextPort(t *testing.T) {
	t.Parallel()
	c := harness.NewCluster(t, harness.Voters[:1])
	n, secret, socket, https := c.Nodes[0], c.NewSecret(), filepath.Join(c.Dir, "client.sock"), harness.FreePort(t)
	file := func(name string, b []byte) string {
		t.Helper()
		path := filepath.Join(c.Dir, name)
		if err := os.WriteFile(path, b, 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	ca := file("ca.pem", []byte(c.Operator("ca", "--tls-secret-file", secret)))
	cmd := exec.Command(c.Bin, "agent", "--node", "n1", "--site", "home", "--home", "--data-dir", n.Data, "--raft", n.Raft, "--bootstrap-expect", "1", "--acl", "--acl-default", "allow",
		"--http", "unix://"+socket, "--https", https, "--tls", "auto", "--tls-secret-file", secret, "--client-ca", ca, "--http2")
	log, err := os.Create(n.Log)
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	cmd.Stderr, cmd.SysProcAttr = log, harness.DieWithParent()
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	defer func() {
		cmd.Process.Signal(os.Interrupt)
		if err := cmd.Wait(); err != nil {
			t.Errorf("%v\n%s", err, harness.LastLines(n.Log, 5))
		}
	}()
	c.Nodes = nil // the harness cannot reach this node over plain HTTP

	holdfast := func(args ...string) (string, error) {
		out, err := exec.Command(c.Bin, args...).CombinedOutput()
		return strings.TrimSpace(string(out)), err
	}
	soon(c, "the node serves at its socket", func() bool {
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
	res, err := bench.RunIn(exec.Command(c.Bin, "bench", "--json", "--connections", "1", "--keys", "1", "--mix", "stale", "--count", "200", "--warm-up", "0s",
		"--http-addr", "https://"+https, "--ca-file", ca, "--client-cert", crt, "--client-key", keyFile), bench.Config{})
	if err != nil || res.Operations[0].Count != 200 || len(harness.Failures("", res.Operations[0])) > 0 {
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

	// A proxy gives its callers the rights of its certificate only if it is told to.
	for lend, want := range map[string]string{"false": "Anonymous", "true": "by certificate"} {
		p := c.StartProxy("proxy-"+lend, "--lend-token="+lend, "--http-addr", https, "--ca-file", ca, "--client-cert", crt, "--client-key", keyFile)
		if out, err := holdfast("acl", "token", "read", "self", "--http-addr", p.HTTP); err != nil || !strings.Contains(out, want) {
			t.Errorf("with --lend-token=%s, a request without a token is of %s (%v)", lend, out, err)
		}
		if _, body, _ := harness.Get(t.Context(), p, "/v1/acl/token/self?token=+"); !strings.Contains(string(body), want) {
			t.Errorf("with --lend-token=%s, a request with a blank token is of %s", lend, body)
		}
	}

	// A certificate also authenticates with HTTP/2.
	for _, files := range []client.TLS{{CAFile: ca, CertFile: crt, KeyFile: keyFile}, {CAFile: ca}} {
		conf, err := files.Config()
		c.Must(err)
		transport := &http.Transport{TLSClientConfig: conf, ForceAttemptHTTP2: true}
		res, err := (&http.Client{Transport: transport}).Get("https://" + https + "/v1/acl/token/self")
		if (err == nil) != (files.CertFile != "") {
			t.Fatalf("with HTTP/2 and %+v: %v", files, err)
		} else if err == nil {
			var token struct{ AccessorID string }
			c.Must(json.NewDecoder(res.Body).Decode(&token))
			_ = res.Body.Close()
			if res.ProtoMajor != 2 || token.AccessorID == acl.Anonymous || !strings.Contains(self(), token.AccessorID) {
				t.Errorf("with %s, the certificate stands for %+v", res.Proto, token)
			}
		}
		transport.CloseIdleConnections()
	}
}

// When a CA is removed from the secret file, learners stop trusting it too, and a node that has
// only that CA loses its connections.
func TestCARotation_RemovedCAIsNoLongerTrusted(t *testing.T) {
	t.Parallel()
	c := harness.NewCluster(t, harness.ThreeSites)
	secret, forgotten := c.NewSecret(), filepath.Join(c.Dir, "forgotten")
	old, err := os.ReadFile(secret)
	c.Must(err)
	c.Must(os.WriteFile(forgotten, old, 0o600))
	west := c.Node("w1")
	for _, n := range c.Nodes {
		if n == west {
			n.Args = append(n.Args, "--tls", "auto", "--tls-secret-file", forgotten)
		} else {
			n.Args = append(n.Args, c.WithTLS(n, secret)...)
		}
		c.Start(n)
	}
	for _, n := range c.Nodes {
		c.WaitReady(n)
	}
	next := pki.NewSecret()
	both := next + "\n" + string(old)
	authorities, err := pki.ParseSecrets([]byte(both))
	c.Must(err)
	for _, text := range []string{both, next} {
		c.Must(os.WriteFile(secret, []byte(text), 0o600))
		for _, n := range c.Others(west) {
			soon(c, fmt.Sprintf("%s follows the file", n), func() bool {
				out, _, _ := c.Run(10*time.Second, n, "status", "--json")
				trusts := func(k int) bool { return strings.Contains(out, pki.Fingerprint(authorities[k].Cert)) }
				return trusts(0) && trusts(1) == (text == both)
			})
		}
	}
	soon(c, "the node of the old authority is cut off", func() bool {
		out, _, _ := c.Run(10*time.Second, west, "status", "--json")
		return strings.Contains(out, "cut-off")
	})
	c.Must(os.WriteFile(forgotten, []byte(next), 0o600))
	c.WaitInSync(30 * time.Second)
}

func TestTLS_IsNotTurnedOffByAForgottenFlag(t *testing.T) {
	t.Parallel()
	c := harness.NewCluster(t, harness.Voters[:1])
	n := c.Nodes[0]
	n.Args = append(n.Args, c.WithTLS(n, c.NewSecret())...)
	c.Start(n)
	c.WaitReady(n)
	c.Operator("tls", command.TLSRequired, "--http-addr", n.HTTP)
	c.Stop(n)

	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	if out, err := exec.CommandContext(ctx, c.Bin, c.AgentArgs(n)...).CombinedOutput(); err == nil || !strings.Contains(string(out), "--tls off") {
		t.Fatalf("a start without --tls: %v: %s", err, out)
	}

	n.Args = append(c.AgentArgs(n), "--tls", "off")
	c.Start(n)
	c.ExpectSoon(n, true, "undecided", "operator", "tls")
}
