package agentcmd

import (
	"os"
	"path/filepath"

	"github.com/spf13/pflag"

	"github.com/holdfast-db/holdfast/internal/agent"
	"github.com/holdfast-db/holdfast/internal/util/problem"
	"github.com/holdfast-db/holdfast/readreplica/edge"
	"github.com/holdfast-db/holdfast/store/datadir"
)

// memberFlags lists the flags that configure parts of a node that an edge does not have.
var memberFlags = []string{
	"home", "bootstrap-expect", "raft-multiplier", "leader-priority", "leader-hold-off", "max-data-size",
	"history-age", "history-changes", "history-bytes", "log-retention", "log-retention-outage", "catchup-rate", "wan-rate",
	"log-store", "disk-stall-limit", "slow-disk-limit", "disk-reserve", "standby-data-dir", "standby-after",
}

// checkEdgeSecret rejects the cluster secret on an edge. Earlier versions accepted it, so an edge that
// has run before still starts with it, and only logs a warning.
func (c *Config) checkEdgeSecret(flags *pflag.FlagSet) error {
	if c.TLS.Mode != agent.TLSAuto || c.TLS.SecretFile == "" && c.TLS.Secret == "" {
		return nil
	}
	validating, _ := flags.GetBool("validate")
	if _, err := os.Stat(filepath.Join(c.DataDir, datadir.IdentityFile)); err == nil && !validating {
		return nil
	}
	return problem.New("remove --tls-secret-file and "+SecretVariable+", and give the edge a token from holdfast operator join-token --role edge",
		"an edge must not have the cluster secret, because a thief could use it to act as a voter")
}

// checkEdge validates the settings of an edge, and sets the defaults that differ from a member's.
func (c *Config) checkEdge(flags *pflag.FlagSet) error {
	for _, name := range memberFlags {
		if f := flags.Lookup(name); f.Value.String() != f.DefValue {
			return problem.New("remove it, or use another --role", "--%s does not apply to an edge", name)
		}
	}
	if err := c.checkEdgeSecret(flags); err != nil {
		return err
	}
	if len(c.Join) == 0 {
		return problem.New("list the peer addresses of voters or learners in --join", "the edge %s has no node to follow", c.Node)
	}
	if !flags.Changed("scrub-period") {
		c.ScrubPeriod = edge.DefaultVerifyPeriod
	}
	return nil
}
