package cli

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
	"github.com/holdfast-db/holdfast/internal/transfer"
)

// mirrorAdviceTimeout limits the delay of a read for the sake of a warning, as when a node hangs.
const mirrorAdviceTimeout = 500 * time.Millisecond

// findMirrorGaps returns the keys under prefix that mirrors may have left out, or nil if none is known.
// It reads the local replica of the node at address, or of any node if that is "", so it needs no leader.
func findMirrorGaps(ctx context.Context, conn cliutil.Conn, c *client.Client, prefix, address string) *transfer.MirrorGaps {
	ctx, cancel := context.WithTimeout(ctx, cliutil.LookupTimeout)
	defer cancel()
	token, err := c.Secret(ctx) // avoids a second login
	if err != nil {
		return nil
	}
	if address != "" {
		conn.Addresses = []string{address}
	}
	endpoint, network := command.Endpoint{Credentials: command.Credentials{Token: token}}, transfer.Network{}
	if cliutil.CompleteEndpoint(conn, &endpoint, &network) != nil {
		return nil
	}
	link, err := transfer.NewLink(endpoint, network)
	if err != nil {
		return nil
	}
	defer link.Close()
	store := &transfer.Cluster{Scope: command.Scope{Prefix: strings.TrimLeft(prefix, "/")}, Call: link.Call, Stale: true}
	return transfer.FindMirrorGaps(ctx, store, func() bool {
		_, meta, _ := c.Count(ctx, strings.TrimLeft(prefix, "/"), client.Stale())
		return meta.UnfinishedMirror
	})
}

// warnOfMirrorGaps warns and returns true unless gaps is nil.
func warnOfMirrorGaps(cmd *cobra.Command, gaps *transfer.MirrorGaps, prefix string) bool {
	if gaps != nil {
		cliutil.Warner(cmd)(fmt.Sprintf("the output is partial, because the keys under %q come from a mirror that does not cover the whole prefix; holdfast mirrors names their owner", prefix))
	}
	return gaps != nil
}

// warnOfPartialMirror warns if a read of prefix gets a mirror's copy of only some of the owner's keys.
// meta describes the response, or is zero if that is unknown.
func warnOfPartialMirror(cmd *cobra.Command, conn cliutil.Conn, c *client.Client, prefix string, meta client.Meta) {
	if meta.Filtered { // The node would deny the request.
		return
	}
	ctx, cancel := context.WithTimeout(cmd.Context(), mirrorAdviceTimeout)
	defer cancel()
	// A whole store is not expected to equal the owner's.
	if gaps := findMirrorGaps(ctx, conn, c, prefix, meta.Address); gaps != nil && (prefix != "" || !gaps.OnlyOutside) {
		warnOfMirrorGaps(cmd, gaps, prefix)
	}
}

// guardMirrorGaps objects to writing an unfinished copy, and to dropping local values that a mirror may have left out.
func (f *followFlags) guardMirrorGaps(cmd *cobra.Command, gaps *transfer.MirrorGaps, target followTarget, records []command.Record) error {
	if gaps == nil {
		return nil
	}
	const advice = "read from the mirror's owner"
	source := f.source(origin{})
	if gaps.Unfinished {
		hazard := fmt.Sprintf("a mirror has not copied all keys under %q", source.Prefix)
		if err := cliutil.Guard(cmd, "partial", hazard, "wait until it is in sync, "+advice); err != nil {
			return err
		}
	}
	for _, file := range target.replaced(records) {
		switch {
		// If this cluster has supplied the file, then its key was really deleted.
		case file.deleted && gaps.Contains(file.becomes) && keyNoteAt(file.path).Cluster != source.Cluster:
			return cliutil.Guard(cmd, "force", cliutil.Printable(file.path)+" "+transfer.WouldDeleteUncovered, "skip such files with --exclude, "+advice)
		case file.becomes == "" && !gaps.Unfinished && !file.Partial && file.Cluster != source.Cluster && len(regularContents(file.path)) > 0 && !cliutil.AllSet(cmd, "force"):
			return cliutil.Guard(cmd, "partial", file.path+" would be replaced, although it may have values that the mirror leaves out", advice)
		}
	}
	return nil
}

// warnOfUnfinishedSource warns if the source of a copy in this cluster is a mirror that lacks keys.
func warnOfUnfinishedSource(cmd *cobra.Command, c *client.Client, prefix string) {
	ctx, cancel := context.WithTimeout(cmd.Context(), mirrorAdviceTimeout)
	defer cancel()
	if _, meta, _ := c.Count(ctx, strings.TrimLeft(prefix, "/"), client.Stale()); meta.UnfinishedMirror {
		cliutil.Warner(cmd)(fmt.Sprintf("the copy may be partial, because a mirror has not copied all keys under %q; see holdfast mirrors", prefix))
	}
}
