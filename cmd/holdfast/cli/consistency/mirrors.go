package consistency

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/copying/remotecopy"
)

// mirrorAdviceTimeout limits the delay of a read for the sake of a warning, as when a node hangs.
const mirrorAdviceTimeout = 500 * time.Millisecond

// FindMirrorGaps returns the keys under prefix that mirrors may have left out, or nil if none is known.
// It reads the local replica of the node at address, or of the node that c uses if that is "", so it needs no leader.
func FindMirrorGaps(ctx context.Context, conn cliutil.Conn, c *client.Client, prefix, address string) *remotecopy.MirrorGaps {
	ctx, cancel := context.WithTimeout(ctx, cliutil.LookupTimeout)
	defer cancel()
	token, err := c.Secret(ctx) // avoids a second login
	if err != nil {
		return nil
	}
	if address == "" {
		_, meta, err := c.Leader(ctx)
		if err != nil {
			return nil
		}
		address = meta.Address
	}
	conn.Addresses = []string{address}
	endpoint, network := command.Endpoint{Credentials: command.Credentials{Token: token}}, remotecopy.Network{}
	if cliutil.CompleteEndpoint(ctx, conn, &endpoint, &network) != nil {
		return nil
	}
	link, err := remotecopy.NewLink(endpoint, network)
	if err != nil {
		return nil
	}
	defer link.Close()
	store := &remotecopy.Cluster{Scope: command.Scope{Prefix: strings.TrimLeft(prefix, "/")}, Call: link.Call, Stale: true}
	return remotecopy.FindMirrorGaps(ctx, store, func() bool {
		_, meta, _ := c.Count(ctx, strings.TrimLeft(prefix, "/"), client.Stale())
		return meta.UnfinishedMirror
	})
}

// WarnOfMirrorGaps warns and returns true unless gaps is nil.
func WarnOfMirrorGaps(cmd *cobra.Command, gaps *remotecopy.MirrorGaps, prefix string) bool {
	if gaps != nil {
		cliutil.Warner(cmd)(fmt.Sprintf("the output is partial, because the keys under %q come from a mirror that does not cover the whole prefix; holdfast copy mirrors names their source",
			prefix))
	}
	return gaps != nil
}

// WarnOfPartialMirror warns if a read of prefix gets a mirror's copy of only some of the owner's keys.
// meta describes the response, or is zero if that is unknown.
func WarnOfPartialMirror(cmd *cobra.Command, conn cliutil.Conn, c *client.Client, prefix string, meta client.Meta) {
	if meta.Filtered { // The node would deny the request.
		return
	}
	ctx, cancel := context.WithTimeout(cmd.Context(), mirrorAdviceTimeout)
	defer cancel()
	// A whole store is not expected to equal the owner's.
	if gaps := FindMirrorGaps(ctx, conn, c, prefix, meta.Address); gaps != nil && (prefix != "" || !gaps.OnlyOutside) {
		WarnOfMirrorGaps(cmd, gaps, prefix)
	}
}

// WarnOfUnfinishedSource warns if the source of a copy in this cluster is a mirror that lacks keys.
func WarnOfUnfinishedSource(cmd *cobra.Command, c *client.Client, prefix string) {
	ctx, cancel := context.WithTimeout(cmd.Context(), mirrorAdviceTimeout)
	defer cancel()
	if _, meta, _ := c.Count(ctx, strings.TrimLeft(prefix, "/"), client.Stale()); meta.UnfinishedMirror {
		cliutil.Warner(cmd)(fmt.Sprintf("the copy may be partial, because a mirror has not copied all keys under %q; see holdfast copy mirrors", prefix))
	}
}
