package kvcmd

import (
	"context"
	"strings"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/feature/delivery/origin"
)

// recordOrigin completes o, and records it for the output at path.
func recordOrigin(cmd *cobra.Command, conn cliutil.Conn, c *client.Client, path string, o origin.Record) {
	origin.Write(cliutil.DataOutput(cmd), path, func() origin.Record {
		if o.Cluster == "" && o.Listing { // The response for a single key does not name its cluster.
			ctx, cancel := context.WithTimeout(cmd.Context(), cliutil.LookupTimeout)
			defer cancel()
			_, meta, _ := c.Keys(ctx, o.Prefix, "", client.Stale(), client.Held(), client.Limit(1))
			o.Cluster, o.Revision = meta.ClusterID(), meta.Index
		}
		return origin.Reader(cmd.Context(), c, conn.Authenticates(), path)(o)
	})
}

// writeListing prints entries as JSON. Because kv import accepts that, it records their origin if they were read with a token.
func writeListing(cmd *cobra.Command, conn cliutil.Conn, c *client.Client, prefix string, meta client.Meta, entries any) error {
	if conn.Authenticates() {
		defer recordOrigin(cmd, conn, c, "-", origin.Record{
			Cluster:  meta.ClusterID(),
			Prefix:   strings.TrimLeft(prefix, "/"),
			Revision: meta.Index,
			Listing:  true,
		})
	}
	return cliutil.WriteJSON(cmd.OutOrStdout(), entries)
}
