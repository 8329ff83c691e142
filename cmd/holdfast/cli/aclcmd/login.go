package aclcmd

import (
	"cmp"
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/display"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/follow"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/review"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/command/siterules"
	"github.com/holdfast-db/holdfast/internal/util/atomicfile"
	"github.com/holdfast-db/holdfast/internal/util/problem"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// NewLoginCommand returns the command "holdfast login".
func NewLoginCommand() *cobra.Command {
	var (
		conn         cliutil.Conn
		method, sink string
		meta         []string
		renew        bool
	)
	cmd := &cobra.Command{
		Use:   "login --method NAME --bearer-token-file FILE",
		Short: "Exchange a JWT for a short-lived ACL token",
		Long: `Exchange a JWT, such as the token of a Kubernetes service account, for a
short-lived ACL token. Print its secret, or write it to --token-sink-file.

With --renew, keep running, and replace the file with a new token whenever half
of the token's lifetime has passed. The JWT is read again each time. While the
leader is unreachable, even at the start, the file keeps its last token. It
also keeps a valid token until the node has stored the new one on its disk.

Other commands log in by themselves with --auth-method and --bearer-token-file.
To let them start while their site is cut off, give them that file as
--fallback-token-file.`,
		Example: `  export HOLDFAST_TOKEN=$(holdfast login --method ci --bearer-token-file jwt)
  holdfast login --method k8s --bearer-token-file jwt \
    --token-sink-file /run/holdfast/token --renew`,
		Args: cliutil.Args(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			how := client.Login{AuthMethod: cmp.Or(method, conn.AuthMethod), BearerTokenFile: conn.BearerTokenFile, Meta: map[string]string{}}
			how.FallbackTokenFile = cmp.Or(conn.FallbackTokenFile, sink) // Client.Login takes only the site from it.
			for _, pair := range meta {
				key, value, ok := strings.Cut(pair, "=")
				if !ok {
					return problem.New("write it as KEY=VALUE", "invalid --meta %q", pair)
				}
				how.Meta[key] = value
			}

			switch {
			case how.AuthMethod == "" || how.BearerTokenFile == "":
				return problem.New("specify the auth method, and the file with the JWT", "--method or --bearer-token-file is missing")
			case sink != "" && filepath.Clean(sink) == filepath.Clean(how.BearerTokenFile):
				return problem.New("use two different files", "--token-sink-file would overwrite the JWT")
			case renew && sink == "":
				return problem.New("specify the file that is to be kept up to date", "--renew needs --token-sink-file")
			}

			conn.AuthMethod = how.AuthMethod
			c, err := conn.Open()
			if err != nil {
				return err
			}
			defer c.Close()

			if sink == "" {
				t, _, err := c.Login(cmd.Context(), how)
				if err != nil {
					return err
				}
				return conn.Line(cmd, t, "%s", t.SecretID)
			}

			var root *string // of the first token
			login := func() (time.Duration, error) {
				began := time.Now()
				t, err := loginToFile(cmd, &conn, c, how, sink, root)
				if err != nil {
					return 0, err
				}
				root = &t.Root
				remaining := t.ExpirationTime.Sub(t.CreateTime) - time.Since(began)
				return remaining, conn.Line(cmd, t, "wrote token %s to %s; it expires at %s",
					t.AccessorID, sink, t.ExpirationTime.Local().Format(time.DateTime))
			}

			life, err := login()
			if !renew || (err != nil && !cliutil.IsUnavailable(err)) {
				return err
			}
			keepLoggedIn(cmd, life, login)
			if root == nil {
				return err // No login has succeeded.
			}
			return nil
		},
	}

	fs := cmd.Flags()
	fs.StringVar(&method, "method", "", "`name` of the auth method (default: --auth-method)")
	fs.StringVar(&sink, "token-sink-file", "", "`file` to write the secret to instead of printing it; a new file has mode 0600")
	fs.StringArrayVar(&meta, "meta", nil, "`KEY=VALUE` to add to the token's description (repeatable)")
	fs.BoolVar(&renew, "renew", false, "keep running, and renew the token in --token-sink-file")
	review.AddFlags(cmd)
	conn.Add(cmd)
	return cmd
}

// loginToFile logs in, and atomically replaces the file at path with the secret. It returns the token
// without its secret. It creates its temporary file first, so that a wrong path costs no token. If root
// is not nil, the token must have that root prefix, because the file's readers would not notice a change.
func loginToFile(cmd *cobra.Command, conn *cliutil.Conn, c *client.Client, how client.Login, path string, root *string) (client.Token, error) {
	if there, err := os.Lstat(path); err == nil && !there.Mode().IsRegular() {
		return client.Token{}, problem.New("name a regular file, or a new one", "%s is not a regular file", path)
	}
	var t client.Token
	options := atomicfile.Options{Privacy: atomicfile.Secret, Warn: cliutil.Warner(cmd), Confirm: cliutil.OwnerGuard}
	err := cliutil.ReplaceFile(path, options, func(w io.Writer) (err error) {
		var meta client.Meta
		if t, meta, err = c.Login(cmd.Context(), how); err != nil {
			return err
		}
		if root != nil && t.Root != *root {
			return problem.New("restart this command and the programs that read the file",
				"the login now gives the root prefix %q instead of %q", t.Root, *root)
		}
		old, _ := os.ReadFile(path) // A file that cannot be read names no site.
		if was, is := siteOfSecret(string(old)), siteOfSecret(t.SecretID); was != "" && was != is {
			// It is not an error, because the file may have been copied from another site with a disk image.
			cliutil.Warner(cmd)("replacing the token of site " + was + " in " + path + " with one of " +
				cmp.Or(is, "no particular site") + "; check --http-addr")
		}
		if err := awaitTokenStored(cmd, conn, meta.Address, path, &t); err != nil {
			return err
		}
		_, err = io.WriteString(w, t.SecretID)
		return err
	})
	t.SecretID = ""
	return t, err
}

// siteOfSecret returns the site in a secret of the form SECRET@SITE, or "".
func siteOfSecret(secret string) string {
	if _, site, _ := strings.Cut(strings.TrimSpace(secret), "@"); siterules.NamePattern.MatchString(site) {
		return site
	}
	return ""
}

// secretIn returns the first line of text that is the secret of a token, or "".
func secretIn(text string) string {
	for line := range strings.Lines(text) {
		line = strings.TrimSpace(line)
		if id, _, _ := strings.Cut(line, "@"); command.ParseUUID(id) != (command.UUID{}) {
			return line
		}
	}
	return ""
}

// tokenStoreWait is how long a node may take to store a new token before login reports it.
const tokenStoreWait = 5 * time.Second

// awaitTokenStored waits until the node at address has stored next, for as long as the file at path has
// a valid token that the node has stored. A node with a full disk accepts a new token, but forgets it
// when it restarts. Without --renew, the wait ends after tokenStoreWait. It objects to replacing a
// valid token that no login can bring back.
func awaitTokenStored(cmd *cobra.Command, conn *cliutil.Conn, address, path string, next *client.Token) error {
	text, _ := os.ReadFile(path) // A file that cannot be read has no token to keep.
	secret := secretIn(string(text))
	if secret == "" {
		return nil
	}

	conf, _, err := conn.Secure()
	if err != nil {
		return err
	}
	node, err := client.New(client.Config{Addresses: []string{address}, Token: secret, TLS: conf, DialTimeout: conn.DialTimeout})
	if err != nil {
		return err
	}
	defer node.Close()

	renew, _ := cmd.Flags().GetBool("renew")
	began, warned, left := time.Now(), false, next.ExpirationTime.Sub(next.CreateTime)
	for backoff := (retry.Backoff{Min: 50 * time.Millisecond, Max: time.Second}); ; {
		switch old, meta, err := node.Token(cmd.Context(), "self", client.Stale()); {
		case err != nil && cliutil.IsUnavailable(err) && !errors.Is(err, command.ErrNoLeader): // The node may be restarting.
		case err == nil && old.AuthMethod == "":
			return confirmOverwrite(cmd, path+" holds the valid token "+old.AccessorID+", which is not from a login and may have no other copy")
		case err != nil, old.AuthMethod != next.AuthMethod, old.ExpirationTime == nil, meta.Applied < old.CreateIndex, meta.Applied >= next.CreateIndex:
			return context.Cause(cmd.Context())
		default:
			left = min(left, old.ExpirationTime.Sub(next.CreateTime)) // Both times are from the leader's clock.
		}

		switch waited := time.Since(began); {
		case waited >= left-min(left/2, time.Minute): // The file's readers need time to notice the change.
			return nil
		case waited >= tokenStoreWait && !warned:
			late := problem.New("check its disk and its link with holdfast status",
				"the node at %s has not stored the new token, and would not know it after a restart without its link", address)
			if !renew {
				return late
			}
			cliutil.Warner(cmd)(path + " keeps its token while that is valid, because " + late.Error())
			warned = true
		}

		if !backoff.Wait(cmd.Context()) {
			return context.Cause(cmd.Context())
		}
	}
}

// keepLoggedIn calls login whenever half of the last token's lifetime has passed, until the command
// is interrupted. It retries after every failure, because the JWT or the auth method may be repaired.
func keepLoggedIn(cmd *cobra.Command, life time.Duration, login func() (time.Duration, error)) {
	backoff := retry.Backoff{Min: time.Second, Max: 30 * time.Second}
	warnings := follow.RetryWarner{Output: cmd.ErrOrStderr(), Prefix: "cannot renew the token, and will try again: "}
	for pause := life / 2; retry.Sleep(cmd.Context(), pause); {
		life, err := login()
		if err == nil {
			pause = life / 2
			backoff.Reset()
			warnings.Succeeded()
			continue
		}
		pause = backoff.Next()
		if !errors.Is(err, context.Canceled) {
			warnings.Warn(err)
		}
	}
}

// NewLogoutCommand returns the command "holdfast logout".
func NewLogoutCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "logout",
		Short:   "Delete the token that a login has created",
		Long:    `Delete the token in --token or HOLDFAST_TOKEN, which a login must have created.`,
		Example: `  CONSUL_HTTP_TOKEN_FILE=/run/holdfast/token holdfast logout`,
	}
	return cliutil.WithClient(cmd, func(conn *cliutil.Conn, c *client.Client, _ []string) error {
		if token, _ := conn.Secret(); token == "" {
			return problem.New("set --token or HOLDFAST_TOKEN", "there is no token to log out")
		}
		if _, err := c.Logout(cmd.Context()); err != nil {
			return err
		}
		return conn.Line(cmd, display.WriteReport{OK: true}, "logged out")
	})
}

// confirmOverwrite reviews the loss of the contents of --token-sink-file.
func confirmOverwrite(cmd *cobra.Command, summary string) error {
	_, err := review.Confirm(cmd, command.Plan{Effects: []command.Effect{{Kind: command.EffectOverwrite, Summary: summary}}}, "")
	return err
}
