package agentcmd

import (
	"cmp"
	"fmt"
	"net/netip"
	"os"
	"strings"

	"github.com/spf13/pflag"

	"github.com/holdfast-db/holdfast/cmd/holdfast/agent"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/http"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

// checkAccess validates the flags that restrict who can connect to the node, and completes a with
// them.
func (f *agentFlags) checkAccess(a *agent.Access) (err error) {
	if a.Clients.Allow, err = parseRanges("--allow-clients", f.allowClients); err != nil {
		return err
	}
	if a.Nodes, err = parseRanges("--allow-nodes", f.allowNodes); err != nil {
		return err
	}
	if a.Clients.Proxies, err = parseRanges("--proxies", f.proxies); err != nil {
		return err
	}
	for i, name := range a.Clients.Names {
		a.Clients.Names[i] = strings.ToLower(strings.TrimSpace(name))
	}
	if c := &a.Clients; c.Connections < 0 || c.PerAddress < 0 || c.Rate < 0 {
		return problem.New("use 0 for no limit", "--max-connections, --max-connections-per-address and --rate-per-address cannot be negative")
	}
	return nil
}

// parseRanges parses the CIDR ranges or single addresses of a flag. It skips empty items.
func parseRanges(flag string, given []string) (ranges []netip.Prefix, err error) {
	for _, text := range given {
		text = strings.TrimSpace(text)
		if text == "" {
			continue
		}
		p, err := http.ParseRange(text)
		if err != nil {
			return nil, problem.New("use CIDR ranges such as 10.0.0.0/8, or single addresses", "%s %q is not an address range", flag, text)
		}
		ranges = append(ranges, p)
	}
	return ranges, nil
}

// checkRequireTLS enforces --require-tls.
func (c *Config) checkRequireTLS() error {
	switch {
	case c.TLS.Mode == agent.TLSOff && reachable(c.Raft):
		return problem.New("add --tls auto, or --tls files", "any host that reaches the peer port %s can read all data", c.Raft)
	case reachable(c.HTTP):
		return problem.New("use --https, and close the port with --http ''", "other hosts can use the client port %s without TLS", c.HTTP)
	}
	return nil
}

// checkEmptySafeguards rejects a setting that seems to protect the node, but has no value.
func (c *Config) checkEmptySafeguards(flags *pflag.FlagSet) error {
	for _, f := range []struct {
		name  string
		empty bool
	}{
		{"acl", !flags.Changed("acl")},
		{"require-tls", !flags.Changed("require-tls")},
		{"client-ca", c.TLS.ClientCAFile == ""},
		{"allow-clients", len(c.Access.Clients.Allow) == 0},
		{"allow-nodes", len(c.Access.Nodes) == 0},
	} {
		if f.empty && cliutil.IsMentioned(flags.Lookup(f.name)) {
			return problem.New("give it a value, or remove it", "--%s is empty, so it restricts nothing", f.name)
		}
	}
	return nil
}

// checkMisspelledSafeguards rejects an environment variable that looks like a misspelled security setting, such
// as HOLDFAST_ACLS. Other unknown variables may be meant for the CLI.
func checkMisspelledSafeguards(flags *pflag.FlagSet) error {
	for _, variable := range os.Environ() {
		variable, _, _ = strings.Cut(variable, "=")
		name, ours := strings.CutPrefix(variable, cliutil.EnvPrefix+"_")
		name = strings.ToLower(strings.ReplaceAll(name, "_", "-"))
		if !ours || flags.Lookup(name) != nil || name == "client-cert" || name == "client-key" {
			continue
		}
		name = strings.NewReplacer("-enabled", "", "-enable", "", "enable-", "", "use-", "").Replace(name)
		for _, safeguard := range []string{"acl", "allow-clients", "allow-nodes", "audit-log", "client-ca", "require-tls", "tls"} {
			if !flags.Changed(safeguard) && strings.HasPrefix(name, safeguard[:2]) && cliutil.DidYouMean(name, []string{safeguard}, "", "") != "" {
				return problem.New("did you mean "+cliutil.EnvName(safeguard)+"?", "%s is not a setting, and has no effect", variable)
			}
		}
	}
	return nil
}

// checkExposure rejects ineffective safeguards, and plain ports if requireTLS is set.
func (c *Config) checkExposure(flags *pflag.FlagSet, requireTLS bool) error {
	if err := cmp.Or(c.checkEmptySafeguards(flags), checkMisspelledSafeguards(flags)); err != nil || !requireTLS {
		return err
	}
	if err := c.checkRequireTLS(); err != nil {
		return fmt.Errorf("--require-tls is set, but %w", err)
	}
	return nil
}
