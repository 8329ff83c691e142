package agent

import (
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/edges/edge"
	"github.com/holdfast-db/holdfast/feature/teams"
	"github.com/holdfast-db/holdfast/http"
	"github.com/holdfast-db/holdfast/node"
	"github.com/holdfast-db/holdfast/store/disk"
	"github.com/holdfast-db/holdfast/store/raftlog"
)

// DefaultConfig returns the settings that a node of the given role has unless the operator changes them. The flags of
// holdfast agent and every node in a test start from it. The caller adds the node's names, directory and addresses.
func DefaultConfig(role command.Role) Config {
	cfg := Config{
		Role:           role,
		Access:         Access{Clients: http.Access{Connections: http.DefaultConnections, PerAddress: http.DefaultPerAddress}},
		Datacenter:     "dc1",
		LogStore:       raftlog.WAL,
		RaftMultiplier: 1,
		LeaderHoldOff:  node.DefaultLeaderHoldOff,
		MaxValue:       command.DefaultMaxValue,
		History:        node.DefaultHistory,
		SessionTTLMin:  http.DefaultSessionTTLMin,
		OnceRetention:  http.DefaultOnceRetention,
		OnceBytes:      http.DefaultOnceBytes,
		SessionBytes:   teams.DefaultSessionBytes,
		LogRetention:   node.DefaultLogRetention,
		LogOutage:      node.DefaultLogOutage,
		ScrubPeriod:    24 * time.Hour,
		Disk:           disk.DefaultLimits,
		StandbyAfter:   30 * time.Second,
		LogLevel:       hclog.Info,
	}
	if role == command.RoleEdge {
		cfg.ScrubPeriod = edge.DefaultVerifyPeriod
	}
	return cfg
}

// SetAddresses makes the node listen at the given addresses for clients and for other nodes, and advertise them.
func (c *Config) SetAddresses(clients, peers string) {
	c.HTTP, c.AdvertiseHTTP, c.Raft, c.AdvertiseRaft = clients, clients, peers, peers
}
