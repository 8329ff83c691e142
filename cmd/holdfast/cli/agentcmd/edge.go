package agentcmd

import (
	"github.com/spf13/pflag"

	"github.com/holdfast-db/holdfast/cmd/holdfast/agent"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/nodeflags"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

// memberFlags lists the flags that configure parts of a node that an edge does not have.
var memberFlags = []string{
	"home", "bootstrap-expect", "initial-token-hash", "raft-multiplier", "leader-priority", "leader-hold-off", "max-data-size",
	"history-age", "history-changes", "history-bytes", "session-bytes", "log-retention", "log-retention-outage", "catchup-rate", "wan-rate",
	"log-store", "disk-stall-limit", "slow-disk-limit", "disk-reserve", "standby-data-dir", "standby-after",
}

// checkEdgeSecret makes --validate reject the cluster secret on an edge. The edge itself still starts
// with it, as in earlier releases, and reports it as a problem.
func (c *Config) checkEdgeSecret(flags *pflag.FlagSet) error {
	if validating, _ := flags.GetBool("validate"); !validating || !c.TLS.HasSecret() {
		return nil
	}
	return problem.New("remove --tls-secret-file and "+nodeflags.SecretVariable+", and give the edge a token from holdfast operator join-token --role edge",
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
		c.ScrubPeriod = agent.DefaultConfig(c.Role).ScrubPeriod
	}
	return nil
}
