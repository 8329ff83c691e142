package agentcmd

import (
	"net/netip"
	"strings"

	"github.com/holdfast-db/holdfast/http"
	"github.com/holdfast-db/holdfast/internal/agent"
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
