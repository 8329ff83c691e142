package consistency

import (
	"context"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/copying/remotecopy"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

// mirrorAdviceTimeout limits the delay of a read for the sake of a warning, as when a node hangs.
const mirrorAdviceTimeout = time.Second

// MirrorStatus is a node's statement on the mirrors that write keys under a prefix. It is zero if the node has made none.
type MirrorStatus struct {
	prefix string
	meta   client.Meta
}

// ReadMirrorStatus asks the node that c uses, in one request that needs no leader.
func ReadMirrorStatus(ctx context.Context, c *client.Client, prefix string) (MirrorStatus, error) {
	ctx, cancel := context.WithTimeout(ctx, cliutil.LookupTimeout)
	defer cancel()
	_, meta, err := c.Count(ctx, strings.TrimLeft(prefix, "/"), client.Stale())
	if err != nil {
		return MirrorStatus{}, err
	}
	return MirrorStatus{prefix, meta}, nil
}

// FindMirrorGaps returns the keys under prefix that mirrors may have left out, or nil if none is known.
func FindMirrorGaps(ctx context.Context, conn cliutil.Conn, c *client.Client, prefix string) *remotecopy.MirrorGaps {
	status, _ := ReadMirrorStatus(ctx, c, prefix)
	return status.gaps(ctx, conn, c)
}

// gaps implements FindMirrorGaps. It needs a connection of its own, but only if there may be a mirror.
func (s MirrorStatus) gaps(ctx context.Context, conn cliutil.Conn, c *client.Client) *remotecopy.MirrorGaps {
	if s.meta.Address == "" || s.meta.NotMirrored {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, cliutil.LookupTimeout)
	defer cancel()
	token, err := c.Secret(ctx) // avoids a second login
	if err != nil {
		return nil
	}
	conn.Addresses = []string{s.meta.Address}
	endpoint, network := command.Endpoint{Credentials: command.Credentials{Token: token}}, remotecopy.Network{}
	if cliutil.CompleteEndpoint(ctx, conn, &endpoint, &network) != nil {
		return nil
	}
	link, err := remotecopy.NewLink(endpoint, network)
	if err != nil {
		return nil
	}
	defer link.Close()
	store := &remotecopy.Cluster{Scope: command.Scope{Prefix: strings.TrimLeft(s.prefix, "/")}, Call: link.Call, Stale: true}
	return remotecopy.FindMirrorGaps(ctx, store, s.meta.UnfinishedMirror)
}

// WarnOfMirrorGaps warns and returns true unless gaps is nil.
func WarnOfMirrorGaps(cmd *cobra.Command, gaps *remotecopy.MirrorGaps, prefix string) bool {
	if gaps != nil {
		cliutil.Warnf(cmd, "the output is partial, because the keys under %q come from a mirror that does not cover the whole prefix; holdfast copy mirrors names their source",
			prefix)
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
	status, _ := ReadMirrorStatus(ctx, c, prefix)
	status.WarnIfPartial(cmd, conn, c)
}

// WarnIfPartial is like WarnOfPartialMirror.
func (s MirrorStatus) WarnIfPartial(cmd *cobra.Command, conn cliutil.Conn, c *client.Client) {
	// A whole store is not expected to equal the owner's.
	if gaps := s.gaps(cmd.Context(), conn, c); gaps != nil && (s.prefix != "" || !gaps.OnlyOutside) {
		WarnOfMirrorGaps(cmd, gaps, s.prefix)
	}
}

// CheckFinished returns an error if a mirror is known not to have copied all keys under the prefix yet.
func (s MirrorStatus) CheckFinished() error {
	if s.meta.UnfinishedMirror {
		return problem.New("wait until holdfast copy mirrors shows it in sync, or read from its source", "a mirror has not copied all keys under %q", s.prefix)
	}
	return nil
}

// CheckMirrorFinished is like MirrorStatus.CheckFinished.
func CheckMirrorFinished(ctx context.Context, c *client.Client, prefix string) error {
	status, _ := ReadMirrorStatus(ctx, c, prefix)
	return status.CheckFinished()
}
