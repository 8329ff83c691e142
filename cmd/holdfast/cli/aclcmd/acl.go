// Package aclcmd implements holdfast acl, login and logout.
package aclcmd

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/display"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/review"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/security"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

// NewCommand returns the command "holdfast acl".
func NewCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "acl",
		Short: "Manage ACL tokens, policies, roles and auth methods",
	}
	return cliutil.Group(cmd, newACLBootstrap(), newACLMode(), newACLReset(),
		newACLCan(), newACLToken(), newACLPolicy(), newACLRole(), newACLAuthMethod(), newACLBindingRule())
}

func newACLBootstrap() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "bootstrap",
		Short: "Create the first management token",
		Long: `Create the first ACL token at a node that runs with --acl. From then on, every
node enforces ACLs; see "holdfast acl mode". The token has every permission, and
its secret is shown only once. A cluster can be bootstrapped only once; if you
lose the token, see "holdfast acl reset".`,
		Example: `  holdfast acl bootstrap`,
	}
	return cliutil.WithClient(cmd, func(conn *cliutil.Conn, c *client.Client, _ []string) error {
		t, _, err := c.BootstrapACL(cmd.Context(), "")
		if err != nil {
			return err
		}
		if err := printNewToken(cmd, conn, t); err != nil {
			return problem.New("run holdfast acl reset on a voter's host, and bootstrap again",
				"ACLs are bootstrapped, but the token could not be printed: %v", err)
		}
		asManager := cliutil.Conn{Addresses: conn.Addresses, TLS: conn.TLS, Token: t.SecretID}
		if c, err = asManager.Open(); err != nil {
			return err
		}
		defer c.Close()
		if status, _, _ := c.ACLStatus(cmd.Context()); len(status.DenyingNodes) > 0 {
			cliutil.Warner(cmd)("the cluster's ACL mode is allow, so clients without a token can use all keys at other nodes until you run holdfast acl mode deny")
		}
		warnOfOldACLMode(cmd, c)
		return nil
	})
}

// printNewToken prints a token that was just created. In a terminal, it adds a reminder to save the
// secret.
func printNewToken(cmd *cobra.Command, conn *cliutil.Conn, t client.Token) error {
	err := conn.Table(cmd, t, tokenRows(&t))
	if err == nil && !conn.JSON && cliutil.IsTerminal(cmd.OutOrStdout()) {
		cmd.PrintErrln("Save the Secret now, because it is shown only once. Pass it, not the Accessor, as --token or HOLDFAST_TOKEN.")
	}
	return err
}

func newACLReset() *cobra.Command {
	var dir string
	cmd := &cobra.Command{
		Use:   "reset --data-dir DIR",
		Short: "Allow ACLs to be bootstrapped again",
		Long: `Allow one more "holdfast acl bootstrap" after all management tokens are lost.
Run this command on a voter's host with that voter's data directory, then send
"holdfast acl bootstrap" to the same voter. Existing tokens stay valid, and
every node logs the reset.`,
		Example: `  holdfast acl reset --data-dir /var/lib/holdfast
  holdfast acl bootstrap`,
		Args: cliutil.Args(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if dir == "" {
				return problem.New("specify the data directory of the voter on this host", "--data-dir is missing")
			}
			if err := security.AllowBootstrap(dir); err != nil {
				return err
			}
			_, err := fmt.Fprintln(cmd.OutOrStdout(), "this voter now allows one more ACL bootstrap: run holdfast acl bootstrap against it")
			return err
		},
	}
	cmd.Flags().StringVar(&dir, "data-dir", "", "data directory of the voter on this host")
	return cmd
}

func newACLCan() *cobra.Command {
	resource, site := "key", ""
	cmd := &cobra.Command{
		Use:   "can TOKEN read|list|write NAME",
		Short: "Check whether a token has a permission",
		Long: `Check whether a token has a permission, and show the rule that decides it. TOKEN
is an accessor ID, a secret, "anonymous", or "self" for the token that you are
using. The exit status is 1 if the permission is denied.

If the token uses {site}, the result holds for the site of the node that
responds, or for the site in --site.`,
		Example: `  holdfast acl can self write app/colour
  holdfast acl can anonymous read app/ --resource key_prefix`,
		Args: cliutil.Args(2, 3),
	}
	cmd.Flags().StringVar(&resource, "resource", resource, "resource type of NAME: key, key_prefix, session, agent, operator or acl")
	cmd.Flags().StringVar(&site, "site", "", "`name` of the site at which to check the token (default: the site of the node)")

	return cliutil.WithClient(cmd, func(conn *cliutil.Conn, c *client.Client, args []string) error {
		accessor, err := resolveToken(cmd.Context(), conn, c, args[0])
		if err != nil {
			return err
		}

		asked := client.Permission{Resource: resource, Access: args[1], Segment: strings.Join(args[2:], "")}
		answers, _, err := c.AuthorizeAt(cmd.Context(), site, accessor, asked)
		if err != nil {
			return err
		}
		if len(answers) != 1 {
			return errors.New("the node's response contains no result")
		}

		a, answer := answers[0], "no"
		if a.Allow {
			answer = "yes"
		}
		switch {
		case site == "" && a.Site != "":
			cmd.PrintErrln("holdfast: the token uses {site}; add --site to check it at another site")
			fallthrough
		case site != "":
			answer += " at site " + a.Site
		}

		why := cmp.Or(a.Why, "no rule matches")
		if err := conn.Line(cmd, a, "%s: %s", answer, why); err != nil || a.Allow {
			return err
		}
		return cliutil.ErrNo
	})
}

func newACLToken() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "token",
		Short: "Manage ACL tokens",
	}
	return cliutil.Group(cmd, newTokenList(), newTokenRead(), newTokenCreate(), newTokenUpdate(), newTokenDelete())
}

func newTokenList() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "list",
		Short:   "List ACL tokens",
		Example: `  holdfast acl token list`,
	}
	return cliutil.WithClient(cmd, func(conn *cliutil.Conn, c *client.Client, _ []string) error {
		all, _, err := c.Tokens(cmd.Context())
		if err != nil {
			return err
		}
		rows := [][]string{{"ACCESSOR", "DESCRIPTION", "POLICIES", "ROLES", "ROOT", "EXPIRES"}}
		for _, t := range all {
			rows = append(rows, []string{t.AccessorID, t.Description, linkNames(t.Policies), linkNames(t.Roles), t.Root, tokenExpiry(&t)})
		}
		return display.WideTable(cmd, conn, all, rows, 0)
	})
}

func linkNames(links []client.Link) string {
	all := make([]string, len(links))
	for i, l := range links {
		all[i] = l.Name
	}
	return strings.Join(all, ", ")
}

func linksByName(names []string) []client.Link {
	all := make([]client.Link, len(names))
	for i, name := range names {
		all[i] = client.Link{Name: name}
	}
	return all
}

func tokenExpiry(t *client.Token) string {
	if t.ExpirationTime == nil {
		return "never"
	}
	return t.ExpirationTime.Local().Format(time.DateTime)
}

func tokenRows(t *client.Token) [][]string {
	used := "never"
	if !t.LastUsed.IsZero() {
		used = strings.TrimSpace(t.LastUsed.Local().Format(time.DateTime) + " from " + t.LastAddress)
	}
	rate := "none"
	if t.RateLimit != nil {
		rate = fmt.Sprintf("%g requests per second at each node", *t.RateLimit)
	}
	return [][]string{
		{"Accessor", t.AccessorID}, {"Secret", t.SecretID}, {"Description", t.Description},
		{"Policies", linkNames(t.Policies)}, {"Roles", linkNames(t.Roles)},
		{"Sites", cmp.Or(strings.Join(t.Sites, ", "), "all")}, {"Addresses", cmp.Or(strings.Join(t.Addresses, ", "), "all")}, {"Expires", tokenExpiry(t)},
		{"Root", cmp.Or(t.Root, "the whole store")}, {"Certificates", cmp.Or(strings.Join(t.Certificates, ", "), "none")}, {"Last used", used},
		{"Rate limit", rate},
	}
}

func newTokenRead() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "read ACCESSOR",
		Short: "Show an ACL token",
		Long: `Show an ACL token, without its secret. Use "self" as ACCESSOR for the token that
you are using.`,
		Example: `  holdfast acl token read self`,
		Args:    cliutil.Args(1, 1),
	}
	return cliutil.WithClient(cmd, func(conn *cliutil.Conn, c *client.Client, args []string) error {
		accessor, err := resolveToken(cmd.Context(), conn, c, args[0])
		if err != nil {
			return err
		}
		t, _, err := c.Token(cmd.Context(), accessor)
		if err != nil {
			return err
		}
		return conn.Table(cmd, t, tokenRows(&t))
	})
}

// tokenFlags are the flags that set the fields of a token.
type tokenFlags struct {
	description     string
	policies, roles []string
	sites, from     []string
	certificates    []string
	root            string
	rate            float64
	ttl             time.Duration
	grants          grantFlags // only for a new token
}

func (f *tokenFlags) add(cmd *cobra.Command) {
	fs := cmd.Flags()
	fs.StringVar(&f.description, "description", "", "description of the token")
	fs.StringSliceVar(&f.policies, "policy", nil, "policies to attach, by name (comma-separated or repeated)")
	fs.StringSliceVar(&f.roles, "role", nil, "roles to attach, by name (comma-separated or repeated)")
	fs.StringSliceVar(&f.sites, "site", nil, "sites at which the token is valid, as names, patterns (shop-*) or labels (region=north) (default: all)")
	fs.StringSliceVar(&f.from, "from", nil, "client IP addresses or CIDR ranges from which the token is valid (default: all)")
	fs.StringSliceVar(&f.certificates, "certificate", nil, "client certificate names that authenticate as this token")
	fs.Float64Var(&f.rate, "rate-limit", 0, "requests per second that each node serves for the token; 0 means no limit")
	fs.DurationVar(&f.ttl, "ttl", 0, "lifetime of the token (default: no expiry)")
}

// apply sets the fields of t whose flags are on the command line.
func (f *tokenFlags) apply(cmd *cobra.Command, t *client.Token) error {
	given := cmd.Flags().Changed
	if given("ttl") && f.ttl <= 0 {
		return problem.New("use a duration such as 24h", "--ttl must be positive, not %v", f.ttl)
	}
	if given("description") {
		t.Description = f.description
	}
	if given("policy") {
		t.Policies = linksByName(f.policies)
	}
	if given("role") {
		t.Roles = linksByName(f.roles)
	}
	if given("site") {
		t.Sites = f.sites
	}
	if given("from") {
		t.Addresses = f.from
	}
	if given("certificate") {
		t.Certificates = f.certificates
	}
	if given("rate-limit") {
		if !(f.rate >= 0) || math.IsInf(f.rate, 0) {
			return problem.New("use a number of requests per second, or 0 for no limit", "--rate-limit cannot be %v", f.rate)
		}
		t.RateLimit = &f.rate
	}
	if given("root") {
		t.Root = f.root
	}
	if given("ttl") {
		t.ExpirationTTL, t.ExpirationTime = client.Duration(f.ttl), nil
	}
	return nil
}

func newTokenCreate() *cobra.Command {
	var flags tokenFlags
	cmd := &cobra.Command{
		Use:   "create",
		Short: "Create an ACL token",
		Long: `Create an ACL token. Its secret is shown only once.

--read-prefix, --write-prefix and --sessions each attach a policy with one rule.
The command creates that policy, unless an earlier token already has it.`,
		Example: `  holdfast acl token create --description deploy --policy app-write --ttl 24h

  # Create a token for one prefix, without writing a policy
  holdfast acl token create --write-prefix app/

  # Create a token that is valid only at one site, from one network
  holdfast acl token create --policy app-read --site east --from 10.2.0.0/16`,
	}
	flags.add(cmd)
	flags.grants.add(cmd)
	review.AddFlags(cmd)
	cmd.Flags().StringVar(&flags.root, "root", "", "key prefix, such as team-a/, that the token sees as the root of the store")
	return cliutil.WithClient(cmd, func(conn *cliutil.Conn, c *client.Client, _ []string) error {
		return putToken(cmd, conn, c, &flags, "")
	})
}

func newTokenUpdate() *cobra.Command {
	var flags tokenFlags
	cmd := &cobra.Command{
		Use:     "update ACCESSOR",
		Short:   "Update an ACL token",
		Long:    `Update an ACL token. Only the settings that you specify are changed.`,
		Example: `  holdfast acl token update 6a1253d2-1785-24fd-91c2-f8e78c745511 --role ops`,
		Args:    cliutil.Args(1, 1),
	}
	flags.add(cmd)
	review.AddFlags(cmd)
	cliutil.AddAllowClearing(cmd)
	return cliutil.WithClient(cmd, func(conn *cliutil.Conn, c *client.Client, args []string) error {
		accessor, err := resolveToken(cmd.Context(), conn, c, args[0])
		if err != nil {
			return err
		}
		return putToken(cmd, conn, c, &flags, accessor)
	})
}

func putToken(cmd *cobra.Command, conn *cliutil.Conn, c *client.Client, flags *tokenFlags, accessor string) (err error) {
	for {
		var t client.Token
		if accessor != "" {
			if t, _, err = c.Token(cmd.Context(), accessor, client.Consistent()); err != nil {
				return err
			}
		}
		if err := flags.apply(cmd, &t); err != nil {
			return err
		}
		if err := flags.grants.grant(cmd, c, &t); err != nil {
			return err
		}
		t, _, err = putChecked(cmd, c.PutToken, t)
		if errors.Is(err, client.ErrChanged) {
			continue
		}
		if err != nil {
			return err
		}
		warnOfUnmatchedSites(cmd, c, flags.sites)
		cliutil.PrintWarnings(cmd, t.Warnings)
		if accessor == "" {
			return printNewToken(cmd, conn, t)
		}
		return conn.Table(cmd, t, tokenRows(&t))
	}
}

func newTokenDelete() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "delete ACCESSOR",
		Short:   "Delete (revoke) an ACL token",
		Example: `  holdfast acl token delete 6a1253d2-1785-24fd-91c2-f8e78c745511`,
		Args:    cliutil.Args(1, 1),
	}
	cmd.Flags().Bool("yes", false, cliutil.YesHelp)
	review.AddFlags(cmd)
	return cliutil.WithClient(cmd, func(conn *cliutil.Conn, c *client.Client, args []string) error {
		accessor, err := resolveToken(cmd.Context(), conn, c, args[0])
		if err != nil {
			return err
		}
		return confirmAndDelete(cmd, conn, "delete the token "+accessor, "token "+accessor, c.DeleteToken, accessor)
	})
}

// readRules reads the rules of a policy from a file, or from standard input.
func readRules(cmd *cobra.Command, path string) (string, error) {
	b, err := cliutil.ReadInput(cmd, path, cliutil.MaxInput)
	if err != nil {
		return "", err
	}
	if b, err = cliutil.WholeText(b); err != nil {
		return "", problem.New(cliutil.SaveAsUTF8, "cannot read the rules: %w", err)
	}
	if len(bytes.TrimSpace(b)) == 0 { // a failed command earlier in the pipeline leaves empty input
		return "", problem.New("to create a policy without rules, use {}", "the input has no rules")
	}
	if cliutil.MayBeCredential(b) { // the server's error would quote it
		return "", problem.New("name the file with the policy's rules", "the input looks like a secret or a token, so it was not sent")
	}
	return string(b), nil
}

// resolveToken returns the accessor ID of the token called name, which may be an accessor ID, a
// secret, "self" or "anonymous". Secrets look like accessor IDs, but must never be put in a URL
// path, because paths are logged.
func resolveToken(ctx context.Context, conn *cliutil.Conn, c *client.Client, name string) (string, error) {
	switch name = cliutil.TrimWord(name); name {
	case "":
		return "", problem.New("specify an accessor ID from holdfast acl token list, or self", "the token argument is empty")
	case "anonymous":
		return client.Anonymous, nil
	case "self":
		t, _, err := c.Token(ctx, name)
		return t.AccessorID, err
	}
	switch t, _, err := c.TokenBySecret(ctx, name); {
	case err == nil:
		cliutil.ReplaceTypedWord(ctx, name, t.AccessorID)
		return t.AccessorID, nil
	case command.ReasonOf(err) == command.ReasonNoSuchRecord: // name is not the secret of a valid token
		return name, nil
	case cliutil.ExitStatus(err) == cliutil.ExitUnavailable:
		return "", err
	}
	// The lookup failed because the caller is not allowed to read tokens. Every token can
	// read itself, so assume that the name is a secret and authenticate with it.
	bearer := *conn
	bearer.Token = name
	own, err := bearer.Open()
	if err != nil {
		return "", err
	}
	defer own.Close()
	t, _, err := own.Token(ctx, "self")
	if r := command.ReasonOf(err); r == command.ReasonUnknownToken || r == command.ReasonNoSuchRecord {
		// name is not a secret. It may be the accessor ID of a token that is gone, or that the
		// caller cannot list.
		return name, nil
	}
	cliutil.ReplaceTypedWord(ctx, name, t.AccessorID)
	return t.AccessorID, err
}
