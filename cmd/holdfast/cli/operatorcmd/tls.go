package operatorcmd

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/nodeflags"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/review"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/command/siterules"
	"github.com/holdfast-db/holdfast/feature/security/pki"
	"github.com/holdfast-db/holdfast/internal/util/problem"
	"github.com/holdfast-db/holdfast/internal/util/termsafe"
)

func newTLS() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "tls [required|optional]",
		Short: "Show or set whether TLS is required between nodes",
		Long: `Show or set whether the cluster rejects nodes that do not use TLS. When you
migrate a cluster to TLS, it becomes required automatically once all members and
connected edges use it. To turn TLS off, make it optional and then restart the
nodes one at a time with --tls off.

"required" fails while a voter runs without TLS, and names the other nodes that
it may cut off.`,
		Example: `  holdfast operator tls
  holdfast operator tls optional`,
		Args: cliutil.Args(0, 1),
	}
	yes := cmd.Flags().Bool("yes", false, cliutil.YesHelp)
	review.AddFlags(cmd)
	return cliutil.WithClient(cmd, func(conn *cliutil.Conn, c *client.Client, args []string) error {
		if len(args) == 1 {
			if args[0] != command.TLSRequired && args[0] != command.TLSOptional {
				return problem.New("use required or optional", "invalid TLS setting %q", args[0])
			}
			action := ""
			if args[0] == command.TLSOptional && cliutil.MustConfirm(cmd, *yes) {
				action = "let nodes without a certificate join and read all data"
			}
			if err := review.Run(cmd, action, func(ctx context.Context) error {
				_, err := c.RequireTLS(ctx, args[0] == command.TLSRequired)
				return err
			}); err != nil {
				return err
			}
		}
		now, _, err := c.NodesNeedTLS(cmd.Context())
		if err != nil {
			return err
		}
		text := now
		if now == "undecided" {
			text += ": the cluster starts to require it a few seconds after all members use it"
			if nodes := nodesWithoutTLS(cmd, c); nodes != "" { // the setting is worth showing without them
				text += ", but also waits for connected edges; " + nodes
			}
		}
		return conn.Line(cmd, struct{ Nodes string }{now}, "TLS between nodes is %s", text)
	})
}

// nodesWithoutTLS describes the nodes that are not known to use TLS, as far as it can list them.
func nodesWithoutTLS(cmd *cobra.Command, c *client.Client) string {
	sites, _, _ := c.Sites(cmd.Context())
	edges, _, _ := c.Edges(cmd.Context(), client.EdgeFilter{})
	var plain, unknown, parts []string
	for _, site := range sites {
		for _, s := range site.Servers {
			if s.TLS == command.TLSUnused {
				plain = append(plain, site.Name+"/"+s.Name)
			} else if s.TLS != command.TLSUsed {
				unknown = append(unknown, site.Name+"/"+s.Name)
			}
		}
	}
	for _, e := range edges.Edges {
		if !e.TLS { // the cause may also be its upstream
			unknown = append(unknown, e.Site+"/"+e.Name)
		}
	}
	if len(plain) > 0 {
		parts = append(parts, "without TLS: "+cliutil.Some(plain, cliutil.NodesShown))
	}
	if len(unknown) > 0 {
		parts = append(parts, "not seen with TLS: "+cliutil.Some(unknown, cliutil.NodesShown))
	}
	return strings.Join(parts, "; ")
}

func newTLSSecret() *cobra.Command {
	return &cobra.Command{
		Use:   "tls-secret [FILE]",
		Short: "Generate a cluster secret for --tls auto",
		Long: `Generate the cluster secret for --tls auto. Give the same secret to every voter,
either in a file that only the node's user can read or in HOLDFAST_TLS_SECRET.
Remote sites that may be promoted need it too. Anyone who has the secret can
issue certificates for the cluster.

The secret is written to FILE, which is private and must not exist yet. Without
FILE, the secret is printed.

To rotate the secret, add a new one as the first line of each file, above the
old one. Remove the old one when all nodes have certificates from the new
secret, and all HTTPS clients and mirrors have the new output of "holdfast
operator ca".`,
		Example: `  holdfast operator tls-secret /etc/holdfast/tls-secret`,
		Args:    cliutil.Args(0, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) == 1 && args[0] != "-" {
				return cliutil.CreateSecretFile(args[0], pki.NewSecret()+"\n")
			}
			// The shell has already truncated the file, so a refusal would save nothing.
			if out, ok := termsafe.Unwrap(cmd.OutOrStdout()).(*os.File); ok && len(args) == 0 {
				if info, err := out.Stat(); err == nil && info.Mode().IsRegular() && info.Size() == 0 {
					cliutil.Warner(cmd)("if the output file had a secret, the shell has erased it, and you must copy it back from another voter; holdfast operator tls-secret FILE never replaces a file")
				}
			}
			return printSecret(cmd, pki.NewSecret())
		},
	}
}

func printSecret(cmd *cobra.Command, secret string) error {
	cliutil.ProtectOutput(cmd)
	_, err := fmt.Fprintln(cmd.OutOrStdout(), secret)
	return err
}

// secretFlags locate the cluster secret.
type secretFlags struct{ file string }

func (f *secretFlags) add(cmd *cobra.Command) {
	cmd.Flags().StringVar(&f.file, "tls-secret-file", "", "file with the cluster secret (default: the value of "+nodeflags.SecretVariable+")")
}

// defaultToInitDirectory selects the secret beside the CA file of admin.env, unless a secret was given.
func (f *secretFlags) defaultToInitDirectory(caFile string) {
	if f.file != "" || os.Getenv(nodeflags.SecretVariable) != "" || caFile == "" {
		return
	}
	beside := filepath.Join(filepath.Dir(caFile), "tls-secret")
	if _, err := os.Stat(beside); err == nil {
		f.file = beside
	}
}

func (f *secretFlags) loadCAs() (pki.Authorities, error) {
	b := []byte(os.Getenv(nodeflags.SecretVariable))
	if f.file != "" {
		var err error
		if b, err = os.ReadFile(f.file); err != nil {
			return nil, problem.New("run the command on a voter's host, as a user who can read the file", "cannot read the cluster secret: %w", err)
		}
	}
	if len(b) == 0 {
		return nil, problem.New("set --tls-secret-file or "+nodeflags.SecretVariable+" on a voter's host", "the cluster secret is missing")
	}
	list, err := pki.ParseSecrets(b)
	if err != nil {
		return nil, problem.New("use the same file as the voters", "the cluster secret is invalid: %w", err)
	}
	return list, nil
}

func newJoinToken() *cobra.Command {
	var secret secretFlags
	var role, site string
	var ttl time.Duration
	var conn cliutil.Conn
	var singleUse, register bool
	var hosts []string
	cmd := &cobra.Command{
		Use:   "join-token --site NAME [flags]",
		Short: "Create, list and revoke join tokens",
		Long: `Create a join token, which lets a node without the cluster secret join a cluster
that uses --tls auto. The token names the node's site and role, and identifies
the cluster's CA. Pass it to the new node in HOLDFAST_JOIN_TOKEN. A token for an
edge cannot be used to join as a learner, which would receive all keys.

Creating a token requires the cluster secret; with admin.env, the default is the
one in its directory. It requires a running cluster only with --register.`,
		Example: `  holdfast operator join-token --site east --single-use --register \
    --tls-secret-file /etc/holdfast/tls-secret
  holdfast operator join-token --site shop-17 --role edge \
    --tls-secret-file /etc/holdfast/tls-secret`,
		Args: cliutil.Args(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			switch {
			case !siterules.NamePattern.MatchString(site):
				return problem.New("specify the site of the new node", "--site %q is not a valid site name", site)
			case ttl < time.Minute || ttl > 30*24*time.Hour:
				return problem.New("use a duration from 1m to 720h", "--ttl %v is out of range", ttl)
			}

			secret.defaultToInitDirectory(conn.TLS.CAFile)
			authorities, err := secret.loadCAs()
			if err != nil {
				return err
			}

			token, err := authorities.SignToken(pki.JoinToken{
				Role:      command.Role(role),
				Site:      site,
				Expires:   time.Now().Add(ttl),
				SingleUse: singleUse,
				Hosts:     hosts,
			})
			if err != nil {
				return problem.New("use voter, learner or edge", "%w", err)
			}
			parsed, err := pki.ParseToken(token)
			if err != nil {
				return err
			}

			if command.Role(role).MayVote() {
				cliutil.Warner(cmd)("the holder of this token can get a voter's certificate whenever its site is the home site; use --role learner or --role edge unless " +
					site + " is the home site")
			}

			if register {
				c, err := conn.Open()
				if err != nil {
					return err
				}
				defer c.Close()
				if err := checkTokenAuthority(cmd, c, parsed); err != nil {
					return err
				}
				if _, err := c.RecordJoinToken(cmd.Context(), parsed.Record()); err != nil {
					return err
				}
			}

			if conn.JSON {
				cliutil.ProtectOutput(cmd)
				return cliutil.WriteJSON(cmd.OutOrStdout(), struct{ ID, Token string }{parsed.ID, token})
			}
			return printSecret(cmd, token)
		},
	}

	cmd.Flags().StringVar(&role, "role", string(command.RoleLearner), "role that the node may join with: voter, learner or edge")
	cmd.Flags().StringVar(&site, "site", "", "site of the joining node")
	cmd.Flags().DurationVar(&ttl, "ttl", time.Hour, "lifetime of the token")
	cmd.Flags().BoolVar(&singleUse, "single-use", false, "allow only one node to join with the token")
	cmd.Flags().BoolVar(&register, "register", false, "register the token with the voter at --http-addr, so that it can be listed")
	cmd.Flags().StringSliceVar(&hosts, "allow-host", nil, "host names of other sites, such as a shared load balancer, that the node's certificate may have")
	conn.Add(cmd)
	cmd.AddCommand(newJoinTokenList(), newJoinTokenRevoke())
	secret.add(cmd)
	return cmd
}

func newCA() *cobra.Command {
	var secret secretFlags
	cmd := &cobra.Command{
		Use:   "ca",
		Short: "Print the cluster's CA certificates",
		Long: `Print the CA certificates that are derived from the cluster secret, in PEM
format. Clients use them with --ca-file, or curl with --cacert. No running
cluster is needed.`,
		Example: `  holdfast operator ca --tls-secret-file /etc/holdfast/tls-secret > ca.pem`,
		Args:    cliutil.Args(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			authorities, err := secret.loadCAs()
			if err != nil {
				return err
			}
			_, err = cmd.OutOrStdout().Write(pki.EncodeCertificates(authorities.Roots()))
			return err
		},
	}
	secret.add(cmd)
	return cmd
}
