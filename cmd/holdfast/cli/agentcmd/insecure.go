package agentcmd

import (
	"context"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/cmd/holdfast/agent"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
)

// nodeConfig returns the configuration for package agent, in which the ports beyond loopback are guarded.
func (c *Config) nodeConfig() agent.Config {
	node := c.Config
	if !c.Insecure {
		node.Guarded = agent.Guarded{HTTP: reachable(c.HTTP), HTTPS: reachable(c.HTTPS), Raft: reachable(c.Raft)}
	}
	return node
}

// validatePorts returns the error with which the node would refuse to start because a port is open.
func (c *Config) validatePorts(cmd *cobra.Command) error {
	known, err := agent.CheckPorts(cmd.Context(), c.nodeConfig())
	if err == nil && !known {
		cmd.PrintErrln("note: the node has no --acl and has not stored its cluster's ACL mode, so it will stop unless that mode is deny")
	}
	return err
}

// resolveTimeout limits the delay of a start while DNS is down.
const resolveTimeout = time.Second

// reachable reports whether other hosts may be able to connect to a listen address. A name that does not resolve
// counts as reachable.
func reachable(address string) bool {
	if address == "" || strings.HasPrefix(address, cliutil.UnixScheme) {
		return false
	}
	host, _, _ := net.SplitHostPort(address)
	if host == "localhost" {
		return false
	}
	ctx, cancel := context.WithTimeout(context.Background(), resolveTimeout)
	defer cancel()
	addresses, err := net.DefaultResolver.LookupNetIP(ctx, "ip", host)
	return err != nil || slices.ContainsFunc(addresses, func(a netip.Addr) bool { return !a.IsLoopback() })
}
