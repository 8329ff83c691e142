package agentcmd

import (
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/hashicorp/go-hclog"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/internal/util/atomicfile"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

// safeguardsFile, in the data directory, names the flags that have protected the node's ports. They are
// not a setting of the cluster, because nodes may differ on purpose.
const safeguardsFile = ".safeguards"

// recordedSafeguards ignores an unreadable file, so that a node with a failing disk still starts.
func (c *Config) recordedSafeguards() []string {
	text, _ := os.ReadFile(filepath.Join(c.DataDir, safeguardsFile))
	return strings.Fields(string(text))
}

// checkSafeguards rejects the configuration if a flag that has protected the node's ports is now missing, unless removed
// names it. With --strict=false and without --require-tls, it only warns.
func (c *Config) checkSafeguards(requireTLS bool, removed []string) error {
	isSet := map[string]bool{
		"client-ca": c.TLS.ClientCAFile != "", "require-tls": requireTLS,
		"allow-clients": len(c.Access.Clients.Allow) > 0, "allow-nodes": len(c.Access.Nodes) > 0,
	}
	names, recorded := slices.Sorted(maps.Keys(isSet)), c.recordedSafeguards()
	for _, name := range removed {
		if !slices.Contains(names, name) {
			return problem.New("use one of "+strings.Join(names, ", "), "--remove-safeguard %q is not a safeguard", name)
		}
	}
	for _, name := range names {
		forgotten := !isSet[name] && slices.Contains(recorded, name) && !slices.Contains(removed, name)
		if forgotten && (name != "client-ca" || c.HTTPS != "") { // a closed port needs no protection
			err := problem.New("set it again, or confirm once with --remove-safeguard "+name,
				"--%s has protected this node's ports, but is no longer set", name)
			if requireTLS || !c.StartAnyway {
				return err
			}
			c.Warnings = append(c.Warnings, cliutil.Explain(err))
		}
		if isSet[name] || forgotten {
			c.Safeguards = append(c.Safeguards, name)
		}
	}
	return nil
}

// recordSafeguards stores the flags that the next start or reload must have.
func (c *Config) recordSafeguards(log hclog.Logger) {
	if slices.Equal(c.Safeguards, c.recordedSafeguards()) {
		return
	}
	path := filepath.Join(c.DataDir, safeguardsFile)
	if err := atomicfile.Write(path, path+".tmp", []byte(strings.Join(c.Safeguards, "\n")), 0o600); err != nil {
		log.Warn("cannot record which flags protect the node's ports", "error", err)
	}
}
