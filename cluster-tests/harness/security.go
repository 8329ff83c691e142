package harness

import (
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/security/pki"
)

// SecuredCluster is a voter and a learner with TLS and ACLs.
type SecuredCluster struct {
	*Cluster
	Voter *Node
	https []string // CLI flags for reaching the voter over HTTPS
}

func StartSecuredCluster(t *testing.T) SecuredCluster {
	c := NewCluster(t, []Spec{ThreeSites[0], ThreeSites[3]})
	secret, ca, https := c.NewSecret(), filepath.Join(c.Dir, "ca.pem"), FreePort(t)
	c.Must(os.WriteFile(ca, []byte(c.Operator("ca", "--tls-secret-file", secret)), 0o600))
	c.Nodes[0].Args = append(c.Nodes[0].Args, "--https", https)
	for _, n := range c.Nodes {
		n.Args = append(append(n.Args, "--acl"), c.WithTLS(n, secret)...)
		c.Start(n)
	}
	for _, n := range c.Nodes {
		c.WaitReady(n)
	}
	c.SkipFinalCheck = true // the final check has no token
	return SecuredCluster{c, c.Nodes[0], []string{"--http-addr", "https://" + https, "--ca-file", ca}}
}

func (c SecuredCluster) As(token string, ok bool, want string, args ...string) string {
	c.T.Helper()
	args = slices.Concat(args, c.https)
	if token != "" {
		args = append(args, "--token", token)
	}
	return c.Expect(c.Voter, ok, want, args...)
}

func (c SecuredCluster) SecretOf(token string, args ...string) string {
	c.T.Helper()
	var made struct{ SecretID string }
	c.Must(json.Unmarshal([]byte(c.As(token, true, "", append(args, "--json")...)), &made))
	return made.SecretID
}

// WithTLS returns the TLS flags for a node. Nodes that may vote get the cluster's secret, and other
// nodes get a join token.
func (c *Cluster) WithTLS(n *Node, secretFile string) []string {
	if n.Role.MayVote() {
		return []string{"--tls", "auto", "--tls-secret-file", secretFile}
	}
	return []string{"--tls", "auto", "--join-token", c.Operator("join-token", "--site", n.Site, "--tls-secret-file", secretFile)}
}

// WithTLSOn enables TLS on all nodes and gives each member the cluster's secret; see agentEnv.
func WithTLSOn(c *Cluster) {
	c.Secure = []string{"--tls", "auto"}
	c.Env = append(c.Env, "HOLDFAST_TLS_SECRET="+TestSecret)
}

// agentEnv returns the variables of a node's process. An edge may not have the cluster's secret, so it
// gets a join token in its place.
func (c *Cluster) agentEnv(n *Node) ([]string, error) {
	i := slices.Index(c.Env, "HOLDFAST_TLS_SECRET="+TestSecret)
	if i < 0 || !n.IsEdge() {
		return c.Env, nil
	}
	authorities, err := pki.ParseSecrets([]byte(TestSecret))
	if err != nil {
		return nil, err
	}
	token, err := authorities.NewToken(command.RoleEdge, n.Site, time.Now().Add(time.Hour))
	return slices.Replace(slices.Clone(c.Env), i, i+1, "HOLDFAST_JOIN_TOKEN="+token), err
}

const TestSecret = "the secret of a cluster under test"

func (c *Cluster) NewSecret() (file string) {
	c.T.Helper()
	file = filepath.Join(c.Dir, "secret")
	if err := os.WriteFile(file, []byte(c.Operator("tls-secret")), 0o600); err != nil {
		c.T.Fatal(err)
	}
	return file
}
