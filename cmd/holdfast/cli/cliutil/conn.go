package cliutil

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/command/siterules"
	"github.com/holdfast-db/holdfast/feature/copying/remotecopy"
	"github.com/holdfast-db/holdfast/internal/httpwire/route"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

// Conn holds the flags that select the cluster that a command connects to, and the command's output
// format.
type Conn struct {
	DialTimeout time.Duration               // zero means the client's default; no flag sets it
	OnHealth    func(client.FollowerHealth) // see client.Config; no flag sets it

	OnRightsLost   func(prefix string) // see client.Config; no flag sets it
	OnRightsGained func(prefix string) // likewise

	Addresses []string
	Token     string
	RootSite  string
	Reason    string
	TLS       client.TLS
	JSON      bool

	// AuthMethod and BearerTokenFile make the client log in, unless it has a token. See Secret.
	AuthMethod, BearerTokenFile string
	FallbackTokenFile           string // see client.Login

	flags        *pflag.FlagSet // nil unless Add was called
	checkedLogin bool
	warnOfSite   func(site string) // nil unless Add was called
}

// Add adds the connection flags and --json to cmd.
func (f *Conn) Add(cmd *cobra.Command) {
	f.flags = cmd.Flags()
	f.warnOfSite = func(site string) {
		cmd.PrintErrf("warning: this command cannot start while its first address is down, because no other address can confirm its site; "+
			"set HOLDFAST_ROOT_SITE=%s, or list the IP addresses that the site's nodes advertise in one subnet\n", Plain(site))
	}
	InSection(cmd.Flags(), ConnectionFlags, func(fs *pflag.FlagSet) {
		fs.StringSliceVar(&f.Addresses, "http-addr", []string{client.DefaultAddress},
			"comma-separated `addresses` of nodes, tried in order until one can serve the request")
		fs.StringVar(&f.Token, "token", "", "ACL token to send with each request")
		fs.StringVar(&f.RootSite, "root-site", "",
			"`site` whose keys to use if the token's root prefix or policies have {site} (default: the site of the first address)")
		fs.StringVar(&f.AuthMethod, "auth-method", "", "`name` of the auth method to log in with; as a flag, it overrides a token in the environment")
		fs.StringVar(&f.BearerTokenFile, "bearer-token-file", "", "`file` with the JWT to log in with")
		fs.StringVar(&f.FallbackTokenFile, "fallback-token-file", "",
			"`file` with a token from an earlier login, for when --auth-method cannot reach the leader")
		fs.StringVar(&f.TLS.CAFile, "ca-file", "", "`file` with the CA certificates that verify the nodes; addresses without a scheme then use HTTPS")
		fs.StringVar(&f.TLS.CAPath, "ca-path", "", "`directory` with the CA certificates that verify the nodes")
		fs.StringVar(&f.TLS.CertFile, "client-cert", "", "`file` with the client certificate, for mTLS")
		fs.StringVar(&f.TLS.KeyFile, "client-key", "", "`file` with the private key of the client certificate")
		fs.StringVar(&f.TLS.ServerName, "tls-server-name", "", "`name` to expect in the server's certificate (default: the host in the address)")
	})
	cmd.Flags().BoolVar(&f.JSON, "json", false, "print the output as JSON")
}

// AddReason adds the --reason flag, for commands that change keys.
func (f *Conn) AddReason(cmd *cobra.Command) {
	cmd.Flags().StringVar(&f.Reason, "reason", "", "reason for the change, such as a ticket number; stored in the history")
}

// Open returns a client for the configured addresses.
func (f *Conn) Open() (*client.Client, error) {
	conf, addresses, err := f.Secure()
	if err != nil {
		return nil, err
	}
	token, err := f.Secret()
	if err != nil {
		return nil, err
	}
	if err := command.CheckReason(f.Reason); err != nil {
		return nil, problem.New("use one short line, such as a ticket number", "invalid --reason: %w", err)
	}
	if f.RootSite != "" && !siterules.NamePattern.MatchString(f.RootSite) {
		return nil, problem.New("check --root-site and HOLDFAST_ROOT_SITE", "%.80q is not the name of a site", f.RootSite)
	}
	var login *client.Login
	if token == "" && (f.AuthMethod != "" || f.BearerTokenFile != "" || f.FallbackTokenFile != "") {
		if f.AuthMethod == "" || f.BearerTokenFile == "" {
			return nil, problem.New("set both, as flags or as HOLDFAST_AUTH_METHOD and HOLDFAST_BEARER_TOKEN_FILE",
				"a login needs --auth-method and --bearer-token-file")
		}
		login = &client.Login{AuthMethod: f.AuthMethod, BearerTokenFile: f.BearerTokenFile, FallbackTokenFile: f.FallbackTokenFile}
	}
	var tokenFile string
	if token != "" && f.Token == "" {
		tokenFile = os.Getenv("CONSUL_HTTP_TOKEN_FILE")
	}
	keeper := &tokenKeeper{cfg: client.Config{Addresses: addresses, Token: token, TLS: conf}, tokenFile: tokenFile}
	c, err := client.New(client.Config{
		Addresses: addresses, Token: token, Login: login, RootSite: f.RootSite, Reason: f.Reason, TLS: conf, DialTimeout: f.DialTimeout,
		OnRootSiteNeeded: f.warnOfSite, OnHealth: f.OnHealth, OnRightsLost: f.OnRightsLost, OnRightsGained: f.OnRightsGained,
		TokenFile: tokenFile, AllowServer: keeper.allow,
	})
	if err != nil {
		return nil, problem.New("check --http-addr and HOLDFAST_HTTP_ADDR", "%w", err)
	}
	keeper.c = c
	if token != "" && f.ignoresLogin(c) {
		c.Close()
		return nil, problem.New("unset one of them, or choose with --token or --auth-method",
			"the environment has both HOLDFAST_AUTH_METHOD and a token, which may have other rights and another root prefix")
	}
	return c, nil
}

// ignoresLogin reports whether c's token is from the environment and overrides a login that is configured there. The
// token of such a login, as holdfast exec can pass it on, is no conflict, and neither is any token for holdfast login.
func (f *Conn) ignoresLogin(c *client.Client) bool {
	if f.AuthMethod == "" || f.flags == nil || f.checkedLogin {
		return false
	}
	isLoginCommand := f.flags.Lookup("token-sink-file") != nil
	if onCommandLine(f.flags, "token") || isLoginCommand {
		return false
	}
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
	defer cancel()
	own, _, err := c.Token(ctx, "self", client.Stale())
	f.checkedLogin = err != nil || own.AuthMethod == f.AuthMethod // the command itself reports an error
	return !f.checkedLogin
}

// Secret returns the token to send. It comes from --token, or else from Consul's environment
// variables. There is none if the command line asks for a login and gives no token itself.
func (f *Conn) Secret() (token string, err error) {
	if asksForLogin(f.flags) && !onCommandLine(f.flags, "token") {
		return "", nil
	}
	token = f.Token
	if token == "" {
		if token, err = client.EnvironmentToken(); err != nil {
			return "", problem.New("correct or unset CONSUL_HTTP_TOKEN_FILE", "%w", err)
		}
	}
	if token = TrimWord(token); strings.ContainsFunc(token, unicode.IsControl) {
		return "", problem.New("pass only the token's secret ID", "the token contains line breaks or control characters")
	}
	return token, nil
}

// asksForLogin reports whether the command line has a flag for a login. fs may be nil.
func asksForLogin(fs *pflag.FlagSet) bool {
	return fs != nil && (onCommandLine(fs, "auth-method") || onCommandLine(fs, "bearer-token-file"))
}

// HasCredentialFlags reports whether the command line gives a token or asks for a login.
func (f *Conn) HasCredentialFlags() bool {
	return onCommandLine(f.flags, "token") || asksForLogin(f.flags)
}

// Authenticates reports whether requests carry a token, either a given one or one from a login.
func (f *Conn) Authenticates() bool {
	token, _ := f.Secret()
	return token != "" || f.AuthMethod != ""
}

// SecretOrLogin is like Secret, but logs in once if the flags ask for a login. It is for callers that
// do not send their requests through Open's client.
func (f *Conn) SecretOrLogin() (string, error) {
	if token, err := f.Secret(); token != "" || err != nil || (f.AuthMethod == "" && f.BearerTokenFile == "") {
		return token, err
	}
	c, err := f.Open()
	if err != nil {
		return "", err
	}
	defer c.Close()
	return c.Secret(context.Background()) // limited by the client's timeout
}

// TrimWord removes the byte-order mark and white space that $(cat FILE) keeps from a file that was
// saved on Windows.
func TrimWord(word string) string { return strings.TrimSpace(strings.TrimPrefix(word, "\ufeff")) }

// tlsSettings returns the TLS settings, and the value of CONSUL_HTTP_SSL. The flags take precedence over Consul's
// environment variables.
func (f *Conn) tlsSettings() (t client.TLS, ssl bool, err error) {
	t, ssl, err = client.Environment()
	if f.TLS.CAFile != "" || f.TLS.CAPath != "" {
		t.CAFile, t.CAPath = f.TLS.CAFile, f.TLS.CAPath
	}
	if f.TLS.CertFile != "" || f.TLS.KeyFile != "" {
		t.CertFile, t.KeyFile = f.TLS.CertFile, f.TLS.KeyFile
	}
	t.ServerName = cmp.Or(f.TLS.ServerName, t.ServerName)
	return t, ssl, err
}

// Given returns the settings that decide which connections use TLS.
func (f *Conn) Given() route.Given {
	t, ssl, _ := f.tlsSettings() // Secure reports the error
	return route.Given{Addresses: f.Addresses, TLS: ssl || t != client.TLS{}}
}

// Secure returns the TLS configuration and the addresses, of which those that use TLS have a scheme. The
// configuration is nil if no address uses TLS.
func (f *Conn) Secure() (*tls.Config, []string, error) {
	t, ssl, err := f.tlsSettings()
	if err != nil {
		return nil, nil, problem.New("correct or unset the variable", "%w", err)
	}
	given, addresses := f.Given(), slices.Clone(f.Addresses)
	if len(addresses) == 0 {
		addresses = []string{client.DefaultAddress}
	}
	for i, a := range addresses {
		if a = given.Complete(a); route.Encrypted(a) {
			addresses[i] = a
		} else if ssl && strings.HasPrefix(a, UnixScheme) {
			addresses[i] = "https+" + a
		}
	}
	if !slices.ContainsFunc(addresses, route.Encrypted) {
		return nil, addresses, nil
	}
	conf, err := t.Config()
	if err != nil {
		return nil, nil, problem.New("check --ca-file, --client-cert and --client-key, or the equivalent CONSUL_ variables", "cannot set up TLS: %w", err)
	}
	return conf, addresses, nil
}

// Table prints v as JSON if --json is set, and otherwise prints rows as a table.
func (f *Conn) Table(cmd *cobra.Command, v any, rows [][]string) error {
	protectToken(cmd, v)
	if f.JSON {
		return WriteJSON(cmd.OutOrStdout(), v)
	}
	return Table(cmd.OutOrStdout(), rows)
}

// Line prints v as JSON if --json is set, and otherwise prints one formatted line.
func (f *Conn) Line(cmd *cobra.Command, v any, format string, args ...any) error {
	protectToken(cmd, v)
	return f.LineTo(cmd.OutOrStdout(), v, format, args...)
}

// protectToken calls ProtectOutput if the result v is a token with its secret.
func protectToken(cmd *cobra.Command, v any) {
	if t, ok := v.(client.Token); ok && t.SecretID != "" {
		ProtectOutput(cmd)
	}
}

// LineTo is like Line, but prints to w.
func (f *Conn) LineTo(w io.Writer, v any, format string, args ...any) error {
	if f.JSON {
		return WriteJSON(w, v)
	}
	_, err := fmt.Fprintf(w, format+"\n", args...)
	return err
}

// UnixScheme is the prefix of a Unix socket address.
const UnixScheme = "unix://"

// LookupTimeout limits the delay that a read for a warning adds to a command. It outlasts an ordinary election.
const LookupTimeout = 5 * time.Second

// CompleteEndpoint uses the connection flags to fill in any addresses, token and TLS settings that
// e lacks.
func CompleteEndpoint(ctx context.Context, f Conn, e *command.Endpoint, n *remotecopy.Network) (err error) {
	if !e.Local() {
		f.Addresses = e.Addresses
	}
	given := f.Given()
	given.TLS, f.Addresses = given.TLS || remotecopy.HasTLSSettings(e), nil
	for _, a := range given.Addresses {
		f.Addresses = append(f.Addresses, given.Complete(a))
	}
	if n.TLS, e.Addresses, err = f.Secure(); err != nil {
		return err
	}
	for i, a := range e.Addresses {
		if scheme, path, isSocket := strings.Cut(a, UnixScheme); isSocket {
			e.Addresses = []string{cmp.Or(strings.TrimSuffix(scheme, "+"), "http") + "://localhost"}
			n.Dial = func(ctx context.Context, _ string) (net.Conn, error) {
				return new(net.Dialer).DialContext(ctx, "unix", path)
			}
			break
		}
		e.Addresses[i] = strings.TrimSuffix(a, "/")
	}
	if e.Credentials.Token == "" {
		e.Credentials.Token, err = f.SecretOrLogin()
	}
	n.TLS = tokenTLS(ctx, client.Config{Addresses: e.Addresses, Token: e.Credentials.Token, TLS: n.TLS})
	return err
}

// AdviceTimeout limits a request that only improves a message.
const AdviceTimeout = 2 * time.Second

// IfUnchanged writes a setting only if it still has the index at which it was read.
func IfUnchanged(ctx context.Context, index uint64, write func(context.Context) error) error {
	err := write(client.WithModifyIndex(ctx, index))
	if e, ok := errors.AsType[*client.Error](err); ok && e.Code == "changed" {
		return problem.New("review it, and run the command again", "the setting has changed since this command read it: %w", err)
	}
	return err
}

// ExposesToken reports whether a request to address would cross the network in plain text, although the user has named only this host.
func ExposesToken(address string, given route.Given) bool {
	return !route.Encrypted(address) && isRemote(address) && !slices.ContainsFunc(given.Addresses, isRemote)
}

// isRemote reports whether address is neither a Unix socket nor a loopback address.
func isRemote(address string) bool {
	u, _ := route.Given{}.URL(address) // an invalid address counts as remote
	socket, _ := route.Socket(u.Host)
	return socket == "" && u.Hostname() != "localhost" && !net.ParseIP(u.Hostname()).IsLoopback()
}
