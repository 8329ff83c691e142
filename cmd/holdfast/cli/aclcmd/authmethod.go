package aclcmd

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/display"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/review"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/security/login"
	"github.com/holdfast-db/holdfast/internal/util/jsondec"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

func newACLAuthMethod() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "auth-method",
		Short: "Manage auth methods, which let workloads log in with a JWT",
	}
	create := newMethodWrite(false, &cobra.Command{
		Use:   "create NAME FILE",
		Short: "Create an auth method from a configuration file",
		Long: `Create an auth method of type jwt. FILE, or standard input if FILE is "-", has
its configuration in JSON, with the same fields as in Consul:

  {
    "OIDCDiscoveryURL": "https://token.actions.githubusercontent.com",
    "BoundAudiences": ["holdfast"],
    "ClaimMappings": {"repository": "repository"}
  }

No login succeeds until you add a rule with "holdfast acl binding-rule create".
GitHub and GitLab sign JWTs for everyone's repositories, so name yours in the
rule, as in --selector 'value.repository == "acme/shop"'.`,
		Example: `  holdfast acl auth-method create ci ci.json --max-token-ttl 15m
  holdfast acl auth-method create tills tills.json --token-scope site`,
		Args: cliutil.Args(2, 2),
	})
	update := newMethodWrite(true, &cobra.Command{
		Use:   "update NAME [FILE]",
		Short: "Change an auth method",
		Long: `Change the given settings of an auth method. FILE replaces its whole
configuration. Existing tokens are not changed.`,
		Example: `  holdfast acl auth-method update ci --token-rate-limit 100`,
		Args:    cliutil.Args(1, 2),
	})
	cliutil.AddAllowClearing(update)
	return cliutil.Group(cmd, create, newMethodList(), newMethodRead(), update, newMethodDelete())
}

// newMethodWrite completes the command that creates or updates an auth method.
func newMethodWrite(update bool, cmd *cobra.Command) *cobra.Command {
	fs := cmd.Flags()
	review.AddFlags(cmd)
	description := fs.String("description", "", "description of the auth method")
	nameFormat := fs.String("token-name-format", "", "`template` for the names of tokens, such as ${value.team}")
	ttl := fs.Duration("max-token-ttl", 0, "lifetime of tokens, up to 24h (default 1h)")
	scope := fs.String("token-scope", "", "`scope` in which tokens are valid: cluster, or site for only the site of the login (default cluster)")
	rate := fs.Float64("token-rate-limit", 0, "`requests` per second that each node serves for one JWT subject; 0 means no limit")
	jwksFile := fs.String("jwks-file", "", "`file` with a JSON Web Key Set, whose keys become the configuration's JWTValidationPubKeys")

	return cliutil.WithClient(cmd, func(conn *cliutil.Conn, c *client.Client, args []string) (err error) {
		m, write, done := client.AuthMethod{Name: args[0], Type: "jwt"}, c.CreateAuthMethod, "created"
		if update {
			if m, _, err = c.AuthMethod(cmd.Context(), args[0], client.Consistent()); err != nil {
				return err
			}
			write, done = c.UpdateAuthMethod, "updated"
		}

		oldScope := m.TokenScope
		if len(args) == 2 {
			if m.Config, err = readMethodConfig(cmd, args[1]); err != nil {
				return err
			}
		}
		if *jwksFile != "" {
			if m.Config, err = withStaticKeys(cmd, m.Config, *jwksFile); err != nil {
				return err
			}
		}
		if len(args) == 2 {
			if err := login.CheckIssuer(cmd.Context(), m.Config); err != nil {
				cliutil.Warnf(cmd, "this host cannot fetch the issuer's keys, and logins fail unless the voters can: %v", err)
			}
		}

		cliutil.SetIfGiven(cmd, "description", &m.Description, *description)
		cliutil.SetIfGiven(cmd, "token-name-format", &m.TokenNameFormat, *nameFormat)
		cliutil.SetIfGiven(cmd, "max-token-ttl", &m.MaxTokenTTL, client.Duration(*ttl))
		cliutil.SetIfGiven(cmd, "token-rate-limit", &m.TokenRateLimit, rate)
		if cmd.Flags().Changed("token-scope") {
			if *scope != command.TokenScopeCluster && *scope != command.TokenScopeSite {
				return problem.New("use cluster or site", "--token-scope cannot be %q", *scope)
			}
			m.TokenScope = *scope
		}

		if m, _, err = putChecked(cmd, write, m); err != nil {
			return err
		}
		cliutil.PrintWarnings(cmd, m.Warnings)
		if oldScope != "" && m.TokenScope != oldScope {
			cliutil.Warnf(cmd, "the tokens of earlier logins keep the scope %q until they expire; to revoke one, run holdfast acl token delete",
				oldScope)
		}
		return conn.Line(cmd, m, "%s auth method %s", done, m.Name)
	})
}

// withStaticKeys returns a configuration whose JWTValidationPubKeys are the keys in a JWKS file.
func withStaticKeys(cmd *cobra.Command, config map[string]any, path string) (map[string]any, error) {
	text, err := cliutil.ReadInput(cmd, path, cliutil.MaxInput)
	if err != nil {
		return nil, err
	}
	keys, err := login.PEMKeys(text)
	if err != nil {
		return nil, problem.New("for Kubernetes, save the output of kubectl get --raw /openid/v1/jwks", "cannot use %s: %w", path, err)
	}
	with := map[string]any{}
	maps.Copy(with, config)
	with["JWTValidationPubKeys"] = keys
	return with, nil
}

func readMethodConfig(cmd *cobra.Command, path string) (config map[string]any, err error) {
	text, err := cliutil.ReadInput(cmd, path, cliutil.MaxInput)
	if err == nil {
		text, err = cliutil.WholeText(text)
	}
	if err != nil {
		return nil, err
	}
	if err := jsondec.Decode(text, &config); err != nil {
		return nil, problem.New("see holdfast acl auth-method create --help", "cannot read %s: %w", path, err)
	}
	return config, nil
}

func methodTTL(m *client.AuthMethod) string {
	return cmp.Or(time.Duration(m.MaxTokenTTL), time.Hour).String()
}

func methodRate(m *client.AuthMethod) string {
	if m.TokenRateLimit == nil {
		return "none"
	}
	return fmt.Sprintf("%g/s", *m.TokenRateLimit)
}

func newMethodList() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "list",
		Short:   "List auth methods",
		Example: `  holdfast acl auth-method list`,
	}
	return cliutil.WithClient(cmd, func(conn *cliutil.Conn, c *client.Client, _ []string) error {
		all, _, err := c.AuthMethods(cmd.Context())
		if err != nil {
			return err
		}
		rows := [][]string{{"NAME", "TYPE", "TTL", "RATE", "SCOPE", "DESCRIPTION"}}
		for _, m := range all {
			rows = append(rows, []string{m.Name, m.Type, methodTTL(&m), methodRate(&m), cmp.Or(m.TokenScope, command.TokenScopeCluster), m.Description})
		}
		return display.WideTable(cmd, conn, all, rows, 0)
	})
}

func newMethodRead() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "read NAME",
		Short: "Print the configuration of an auth method",
		Long: `Print the configuration of an auth method, in the form that "update" reads. With
--json, print the whole auth method.`,
		Example: `  holdfast acl auth-method read ci > ci.json`,
		Args:    cliutil.Args(1, 1),
	}
	return cliutil.WithClient(cmd, func(conn *cliutil.Conn, c *client.Client, args []string) error {
		m, _, err := c.AuthMethod(cmd.Context(), args[0])
		if err != nil {
			return err
		}
		config, err := json.MarshalIndent(m.Config, "", "  ")
		if err != nil {
			return err
		}
		return conn.Line(cmd, m, "%s", config)
	})
}

func newMethodDelete() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "delete NAME",
		Short:   "Delete an auth method, its binding rules and its tokens",
		Example: `  holdfast acl auth-method delete ci`,
		Args:    cliutil.Args(1, 1),
	}
	cmd.Flags().Bool("yes", false, cliutil.YesHelp)
	review.AddFlags(cmd)
	return cliutil.WithClient(cmd, func(conn *cliutil.Conn, c *client.Client, args []string) error {
		return confirmAndDelete(cmd, conn, "delete the auth method "+cliutil.Printable(args[0])+" and all of its tokens",
			"auth method "+args[0], c.DeleteAuthMethod, args[0])
	})
}
