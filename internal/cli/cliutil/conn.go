package main

import (
	"cmp"
	"crypto/tls"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
)

// Conn holds the flags that select the cluster that a command connects to, and the command's output
// format.
type connectFlags struct {
	dialTimeout time.Duration // zero means the client's default; no flag sets it

	addresses []string
	token     string
	reason    string
	tls       client.TLS
	json      bool
}

func (f *connectFlags) add(cmd *cobra.Command) {
	fs := cmd.Flags()
	fs.StringSliceVar(&f.addresses, "http-addr", []string{client.DefaultAddress}, "addresses of nodes, separated by commas; the next is asked when one cannot serve a request")
	fs.StringVar(&f.token, "token", "", "token to send with each request")
	fs.StringVar(&f.tls.CAFile, "ca-file", "", "file with the authorities of servers at https addresses")
	fs.StringVar(&f.tls.CAPath, "ca-path", "", "directory of such files")
	fs.StringVar(&f.tls.CertFile, "client-cert", "", "file with a client certificate")
	fs.StringVar(&f.tls.KeyFile, "client-key", "", "file with its key")
	fs.StringVar(&f.tls.ServerName, "tls-server-name", "", "name that servers' certificates must have, if not the host of the address")
	fs.BoolVar(&f.json, "json", false, "print JSON")
}

// AddReason adds the --reason flag, for commands that change keys.
func (f *connectFlags) addReason(cmd *cobra.Command) {
	cmd.Flags().StringVar(&f.reason, "reason", "", "why, such as a ticket; history keeps it with each change")
}

// Open returns a client for the configured addresses.
func (f *connectFlags) open() (*client.Client, error) {
	conf, addresses, err := f.secure()
	if err != nil {
		return nil, err
	}
	token, err := f.secret()
	if err != nil {
		return nil, err
	}
	if err := command.CheckReason(f.reason); err != nil {
		return nil, refuse("name a ticket, or write a shorter line", "--reason cannot be kept: %w", err)
	}
	c, err := client.New(client.Config{Addresses: addresses, Token: token, Reason: f.reason, TLS: conf, DialTimeout: f.dialTimeout})
	if err != nil {
		return nil, refuse("check --http-addr and HOLDFAST_HTTP_ADDR", "%w", err)
	}
	return c, nil
}

// Secret returns the token to send. It comes from --token, or else from Consul's environment
// variables.
func (f *connectFlags) secret() (token string, err error) {
	token = f.token
	if token == "" {
		if token, err = client.EnvironmentToken(); err != nil {
			return "", refuse("correct or unset CONSUL_HTTP_TOKEN_FILE", "%w", err)
		}
	}
	if token = asTyped(token); strings.ContainsFunc(token, unicode.IsControl) {
		return "", refuse("give the secret alone", "the token has several lines, or control characters")
	}
	return token, nil
}

// TrimWord removes the byte-order mark and white space that $(cat FILE) keeps from a file that was
// saved on Windows.
func asTyped(word string) string { return strings.TrimSpace(strings.TrimPrefix(word, "\ufeff")) }

// Secure returns the TLS configuration and the addresses. The flags take precedence over Consul's
// environment variables. If those variables enable TLS, addresses without a scheme get https. The
// configuration is nil if no address uses TLS.
func (f *connectFlags) secure() (*tls.Config, []string, error) {
	t, ssl, err := client.Environment()
	if err != nil {
		return nil, nil, refuse("correct or unset the variable", "%w", err)
	}
	if f.tls.CAFile != "" || f.tls.CAPath != "" {
		t.CAFile, t.CAPath = f.tls.CAFile, f.tls.CAPath
	}
	if f.tls.CertFile != "" || f.tls.KeyFile != "" {
		t.CertFile, t.KeyFile = f.tls.CertFile, f.tls.KeyFile
	}
	t.ServerName = cmp.Or(f.tls.ServerName, t.ServerName)
	addresses := slices.Clone(f.addresses)
	for i, a := range addresses {
		if ssl && !strings.Contains(a, "://") {
			addresses[i] = "https://" + strings.TrimSpace(a)
		} else if ssl && strings.HasPrefix(a, unixScheme) {
			addresses[i] = "https+" + a
		}
	}
	if !slices.ContainsFunc(addresses, func(a string) bool {
		a = strings.TrimSpace(a)
		return strings.HasPrefix(a, "https://") || strings.HasPrefix(a, "https+"+unixScheme)
	}) {
		return nil, addresses, nil
	}
	conf, err := t.Config()
	if err != nil {
		return nil, nil, refuse("check --ca-file, --client-cert and --client-key, or Consul's variables for them", "TLS cannot be set up: %w", err)
	}
	return conf, addresses, nil
}

// Table prints v as JSON if --json is set, and otherwise prints rows as a table.
func (f *connectFlags) table(cmd *cobra.Command, v any, rows [][]string) error {
	if f.json {
		return writeJSON(cmd.OutOrStdout(), v)
	}
	return table(cmd.OutOrStdout(), rows)
}

// Line prints v as JSON if --json is set, and otherwise prints one formatted line.
func (f *connectFlags) line(cmd *cobra.Command, v any, format string, args ...any) error {
	return f.lineTo(cmd.OutOrStdout(), v, format, args...)
}

func (f *connectFlags) lineTo(w io.Writer, v any, format string, args ...any) error {
	if f.json {
		return writeJSON(w, v)
	}
	_, err := fmt.Fprintf(w, format+"\n", args...)
	return err
}

// readFlags select the consistency mode and the revision of a read.
type readFlags struct {
	stale, consistent bool
	maxStale          time.Duration
	minIndex          uint64
	rev               uint64
	wait              time.Duration
	verbose           bool
}

func (f *readFlags) add(cmd *cobra.Command) {
	f.addMode(cmd)
	fs := cmd.Flags()
	fs.Uint64Var(&f.minIndex, "min-index", 0, "read a state that contains this revision")
	fs.DurationVar(&f.wait, "wait", 0, "how long the node waits for --min-index or --rev (default 5s)")
	fs.BoolVarP(&f.verbose, "verbose", "v", false, "say on standard error which node answered and how old the answer may be")
}

// addMode adds only the consistency flags, for commands that stream instead of reading once.
func (f *readFlags) addMode(cmd *cobra.Command) {
	fs := cmd.Flags()
	fs.BoolVar(&f.stale, "stale", false, "read the copy of the node that is asked, whatever its age")
	fs.BoolVar(&f.consistent, "consistent", false, "confirm with the leader first, at every node")
	fs.DurationVar(&f.maxStale, "max-stale", 0, "read a copy at most this old")
}

// addRev adds --rev, for commands that can also read history.
func (f *readFlags) addRev(cmd *cobra.Command) {
	cmd.Flags().Uint64Var(&f.rev, "rev", 0, "read the state exactly as it was at this revision")
}

func (f *readFlags) options(cmd *cobra.Command) ([]client.ReadOption, error) {
	bounded := cmd.Flags().Changed("max-stale")
	switch {
	case f.consistent && (f.stale || bounded):
		return nil, refuse("drop one of them", "--consistent contradicts --stale and --max-stale")
	case bounded && f.maxStale <= 0:
		return nil, refuse("give a duration such as 5s", "--max-stale %v is not a bound", f.maxStale)
	case f.wait < 0:
		return nil, refuse("give a duration such as 5s", "--wait %v is negative", f.wait)
	case f.rev == 0 && cmd.Flags().Changed("rev"):
		return nil, refuse("give 1 or more, or leave --rev out for the newest state", "--rev 0 is not a revision")
	}
	// --wait is an upper bound. So 0 means not to wait, and the flag is not an error on a read that
	// has nothing to wait for.
	switch waits := cmd.Flags().Changed("min-index") || cmd.Flags().Changed("rev"); {
	case f.wait == 0 && waits && cmd.Flags().Changed("wait"):
		f.wait = time.Millisecond // the node treats 0 as its default of 5 s
	case f.wait > 0 && !waits:
		fmt.Fprintln(cmd.ErrOrStderr(), "warning: --wait only applies to --min-index and --rev; use holdfast kv watch to wait for a change")
		f.wait = 0
	}
	var opts []client.ReadOption
	switch {
	case f.consistent:
		opts = append(opts, client.Consistent())
	case bounded:
		opts = append(opts, client.MaxStale(f.maxStale))
	case f.stale:
		opts = append(opts, client.Stale())
	}
	if f.minIndex > 0 {
		opts = append(opts, client.MinIndex(f.minIndex, f.wait))
	}
	if f.rev > 0 {
		opts = append(opts, client.AtRevision(f.rev, f.wait))
	}
	return opts, nil
}

// report warns about a filtered response, and with --verbose prints where the response came from and how old it is.
func (f *readFlags) report(w io.Writer, m client.Meta) {
	if m.Filtered {
		_, _ = fmt.Fprintln(w, "warning: some results are left out because the token may not read them")
	}
	if f.verbose {
		_, _ = fmt.Fprintf(w, "index %d, answered by %s at %s (%s) which has applied %d, %s\n", m.Index, m.Node, m.Site, m.Address, m.Applied, age(m))
	}
}

// age describes how stale a response may be.
func age(m client.Meta) string {
	switch {
	case m.StalenessKnown:
		return fmt.Sprintf("at most %v old", m.Staleness)
	case m.FreshAsOf.IsZero():
		return "of unknown age"
	default:
		return "certified last at " + m.FreshAsOf.Local().Format(time.DateTime)
	}
}
