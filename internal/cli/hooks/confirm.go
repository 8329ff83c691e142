package hooks

import (
	"context"
	"fmt"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
)

// The timeout of a confirmation adapts to the link between these limits.
const minConfirmTimeout, maxConfirmTimeout = 3 * time.Second, time.Minute

// Confirmer keeps a command from applying a version that has been rolled back. A node that reconnects replays
// history, and so may serve such a version for a while.
type Confirmer struct {
	Client *client.Client
	// Prefix is a prefix that the client may read.
	Prefix string
	// Required holds back every change that is not confirmed. Otherwise a change waits only while the node catches up.
	Required bool

	timeout time.Duration
}

// Confirm calls read, which must replace the caller's keys by a consistent read. It returns an error if the
// caller must keep its current version and try again.
func (c *Confirmer) Confirm(ctx context.Context, read func(context.Context) error) error {
	limited, cancel := context.WithTimeout(ctx, max(c.timeout, minConfirmTimeout))
	defer cancel()
	began := time.Now()
	err := read(limited)
	c.timeout = min(2*time.Since(began), maxConfirmTimeout)
	switch {
	case err == nil:
		return nil
	case !c.Required && !c.isCatchingUp(ctx):
		c.timeout = 0 // An outage must not delay each change longer than the one before it.
		return ctx.Err()
	case limited.Err() != nil && ctx.Err() == nil:
		err = command.ErrNoLeader.With("there was no response in time")
	}
	return fmt.Errorf("the current version stays until the leader confirms the change: %w", err)
}

// isCatchingUp reports whether the node may be replaying history.
func (c *Confirmer) isCatchingUp(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, minConfirmTimeout)
	defer cancel()
	if status, _, err := c.Client.ReplicaStatus(ctx); err == nil {
		return status.Status == command.EdgeCatchingUp
	}
	// Most tokens may not read the status. A node that hears from the leader and still has old keys is catching up.
	_, meta, err := c.Client.Keys(ctx, c.Prefix, "", client.Stale(), client.Limit(1))
	old := !meta.StalenessKnown || meta.Staleness > minConfirmTimeout
	return err != nil || meta.KnownLeader && meta.LastContact < client.StalenessLimit && old
}
