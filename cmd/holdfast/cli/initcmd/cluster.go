package initcmd

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/security/pki"
	"github.com/holdfast-db/holdfast/internal/util/problem"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// cluster is a connection to the running cluster of a directory, with the nodes that it had when it was opened.
type cluster struct {
	*client.Client
	secret      string   // the text of secretFile
	configs     []config // the nodes in the directory
	authorities pki.Authorities
	sites       []command.Site
	edges       []command.Edge
}

// openCluster connects to the cluster of dir. The connection flags and their variables override adminFile.
func openCluster(cmd *cobra.Command, conn *cliutil.Conn, dir string) (*cluster, error) {
	secret, err := os.ReadFile(filepath.Join(dir, secretFile))
	c := cluster{secret: string(secret), configs: readConfigs(dir)}
	if err == nil {
		c.authorities, err = pki.ParseSecrets(secret)
	}
	if err != nil {
		return nil, problem.New("set --out to the directory that holdfast init has written", "cannot read the cluster secret: %w", err)
	}
	admin, err := os.ReadFile(filepath.Join(dir, adminFile))
	if !cmd.Flags().Changed("http-addr") {
		if err != nil {
			return nil, problem.New("check --out, or set HOLDFAST_HTTP_ADDR and HOLDFAST_TOKEN", "cannot find the cluster: %w", err)
		}
		// The file's token is sent only to the file's addresses.
		addresses, _ := adminSetting(admin, "http-addr")
		token, _ := adminSetting(admin, "token")
		conn.Addresses, conn.Token = strings.Split(addresses, ","), cmp.Or(conn.Token, token)
	}
	if conn.Given().WantsTLS() {
		conn.TLS.CAFile = cmp.Or(conn.TLS.CAFile, filepath.Join(dir, caFile))
	}
	if c.Client, err = conn.Open(); err != nil {
		return nil, err
	}
	if err = c.checkSecret(cmd.Context(), dir); err == nil {
		err = c.readNodes(cmd.Context())
	}
	if err != nil {
		c.Close()
		return nil, err
	}
	return &c, nil
}

// checkSecret returns an error unless the directory has the cluster's current secrets. During a rotation, a
// join token from the old secret would stop working before the node arrives at its site.
func (c *cluster) checkSecret(ctx context.Context, dir string) error {
	secret := shellPath(dir, secretFile)
	remedy := "load " + shellPath(dir, adminFile) + " into your shell; only if the secret was rotated, copy a voter's secret file to " + secret +
		", and run: holdfast operator ca --tls-secret-file " + secret + " > " + shellPath(dir, caFile)
	status, _, err := c.ReplicaStatus(ctx)
	switch {
	case errors.As(err, new(x509.UnknownAuthorityError)):
		return problem.New(remedy, "the cluster has another CA: %v", err)
	case cliutil.IsUnavailable(err):
		return problem.New("start the voters first", "a node can be added only to a running cluster: %w", err)
	case err != nil:
		return err
	}
	var own []string
	for _, a := range c.authorities {
		own = append(own, pki.Fingerprint(a.Cert))
	}
	isUnknown := func(ca string) bool { return !slices.Contains(own, ca) }
	if status.TLS == nil || !slices.ContainsFunc(own, func(ca string) bool { return slices.Contains(status.TLS.Authorities, ca) }) {
		return problem.New(remedy, "%s seems to belong to another cluster, because it has no current secret of this one", shellPath(dir))
	}
	if !slices.Contains(status.TLS.Authorities, own[0]) || slices.ContainsFunc(status.TLS.Authorities, isUnknown) {
		return problem.New(remedy, "%s is not the cluster's current secret", secret)
	}
	return nil
}

// formingTimeout limits the wait for the voters of a new cluster to register as members.
const formingTimeout = 15 * time.Second

// readNodes reads the members and the edges. A new cluster serves requests before all of its voters have registered.
func (c *cluster) readNodes(ctx context.Context) error {
	for deadline := time.Now().Add(formingTimeout); ; retry.Sleep(ctx, 100*time.Millisecond) {
		servers, _, err := c.RaftConfiguration(ctx, client.Consistent())
		if err == nil {
			c.sites, _, err = c.Sites(ctx)
		}
		if err != nil {
			return err
		}
		voters := slices.DeleteFunc(servers, func(s client.RaftServer) bool { return !s.Voter })
		if len(c.voters()) >= max(len(voters), 1) || time.Now().After(deadline) {
			break
		}
	}
	if len(c.voters()) == 0 {
		return problem.New("check it with holdfast doctor", "the cluster has not finished forming")
	}
	edges, _, err := c.Edges(ctx, client.EdgeFilter{})
	c.edges = edges.Edges
	return err
}

// member returns the named member and its site, which is "" if there is none.
func (c *cluster) member(name string) (command.Server, string) {
	for _, site := range c.sites {
		if i := slices.IndexFunc(site.Servers, func(s command.Server) bool { return s.Name == name }); i >= 0 {
			return site.Servers[i], site.Name
		}
	}
	return command.Server{}, ""
}

// home returns the name of the home site.
func (c *cluster) home() string {
	_, site := c.member(c.voters()[0].Name)
	return site
}

// firstVoter returns the configuration from which new nodes take the choices of holdfast init. That is one
// which init wrote, or else any voter's, or else the zero value.
func (c *cluster) firstVoter() (first config) {
	for _, n := range c.configs {
		if n.Role.MayVote() && (first.Name == "" || n.Voters > first.Voters) {
			first = n
		}
	}
	return first
}

// site returns the named site, or the zero value if it has no members.
func (c *cluster) site(name string) command.Site {
	if i := slices.IndexFunc(c.sites, func(s command.Site) bool { return s.Name == name }); i >= 0 {
		return c.sites[i]
	}
	return command.Site{}
}

// voters returns the members that may vote, without their client ports.
func (c *cluster) voters() (voters []node) {
	for _, site := range c.sites {
		for _, s := range site.Servers {
			if host, port, err := net.SplitHostPort(s.Address); err == nil && site.Home && s.Role.MayVote() {
				voters = append(voters, node{Name: s.Name, Host: host, PeerPort: port})
			}
		}
	}
	return voters
}

// checkNew returns an error if n conflicts with a node of the cluster. An edge may have the address of
// a node at another site, because it is on its own network. A voter may replace the member of its name.
func (c *cluster) checkNew(n node, role command.Role) (err error) {
	for _, e := range c.edges {
		err = cmp.Or(err, n.checkName(e.Name))
	}
	first := c.voters()[0]
	sharesNetwork := role != command.RoleEdge || isLoopback(first.Host)
	for _, site := range c.sites {
		for _, s := range site.Servers {
			if role == command.RoleVoter && s.Name == n.Name {
				continue
			}
			if sharesNetwork && s.Address == n.Peer() {
				err = cmp.Or(err, problem.New("use another address, or if that node is lost, first run holdfast operator remove-peer --id "+s.Name,
					"%s is the address of %s", s.Address, s.Name))
			}
			err = cmp.Or(err, n.checkName(s.Name))
			if sharesNetwork {
				err = cmp.Or(err, n.checkAddresses(s.Name, s.Address, strings.TrimPrefix(s.HTTP, "https://")), n.checkReaches(first.Name, first.Host))
			}
		}
	}
	return err
}

// issueToken creates and registers a single-use join token with the role, the site and the hosts of t.
func (c *cluster) issueToken(ctx context.Context, t pki.JoinToken, ttl time.Duration) (text string, token pki.JoinToken, err error) {
	text, err = c.authorities.SignToken(pki.JoinToken{Role: t.Role, Site: t.Site, Hosts: t.Hosts, Expires: time.Now().Add(ttl), SingleUse: true})
	if err == nil {
		token, err = pki.ParseToken(text)
	}
	if err == nil {
		_, err = c.RecordJoinToken(ctx, token.Record())
	}
	return text, token, err
}

// revokeIfUnused revokes a join token that could still admit a node.
func (c *cluster) revokeIfUnused(ctx context.Context, id string) error {
	all, _, err := c.JoinTokens(ctx)
	if slices.ContainsFunc(all, func(t command.JoinTokenRecord) bool { return t.ID == id && t.IsUsable(time.Now()) }) {
		_, err = c.RevokeJoinToken(ctx, id)
	}
	return err
}

// ca returns the text of caFile.
func (c *cluster) ca() string { return string(pki.EncodeCertificates(c.authorities.Roots())) }
