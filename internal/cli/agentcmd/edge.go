package agentcmd

import (
	"github.com/spf13/pflag"

	"github.com/holdfast-db/holdfast/internal/util/problem"
	"github.com/holdfast-db/holdfast/readreplica/edge"
)

// memberFlags lists the flags that configure parts of a node that an edge does not have.
var memberFlags = []string{
	"home", "bootstrap-expect", "raft-multiplier", "leader-priority", "leader-hold-off", "max-data-size",
	"history-age", "history-changes", "history-bytes", "log-retention", "log-retention-outage", "catchup-rate", "wan-rate",
	"log-store", "disk-stall-limit", "slow-disk-limit", "disk-reserve", "standby-data-dir", "standby-after",
}

// checkEdge validates the settings of an edge, and sets the defaults that differ from a member's.
func (c *Config) checkEdge(flags *pflag.FlagSet) error {
	for _, name := range memberFlags {
		if f := flags.Lookup(name); f.Value.String() != f.DefValue {
			return problem.New("remove it, or use another --role", "--%s does not apply to an edge", name)
		}
	}
	if len(c.Join) == 0 {
		return problem.New("list the peer addresses of voters or learners in --join", "the edge %s has no node to follow", c.Node)
	}
	if !flags.Changed("scrub-period") {
		c.ScrubPeriod = edge.DefaultVerifyPeriod
	}
	return nil
}
