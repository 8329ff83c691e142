package hooks

import (
	"context"
	"fmt"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// The timeout of a required confirmation adapts to the link between these limits.
const minConfirmTimeout, maxConfirmTimeout = 3 * time.Second, time.Minute

// optionalConfirmTimeout is the timeout of any other confirmation.
const optionalConfirmTimeout = time.Second

// Confirmer keeps a command from applying a version that has been rolled back. A node that reconnects replays
// history, and so may serve such a version for a while.
type Confirmer struct {
	// Required holds back every change that is not confirmed. Otherwise a change waits only for one short attempt.
	Required bool

	timeout time.Duration
}

// Confirm calls read, which must replace the caller's keys by a consistent read. It returns an error if the
// caller must keep its current version and try again.
func (c *Confirmer) Confirm(ctx context.Context, read func(context.Context) error) error {
	if !c.Required {
		limited, cancel := context.WithTimeout(ctx, optionalConfirmTimeout)
		defer cancel()
		_ = read(limited) // If it fails, the caller applies the keys that its node serves.
		return ctx.Err()
	}
	limited, cancel := context.WithTimeout(ctx, max(c.timeout, minConfirmTimeout))
	defer cancel()
	began := time.Now()
	err := read(limited)
	c.timeout = min(2*time.Since(began), maxConfirmTimeout)
	switch {
	case err == nil:
		return nil
	case limited.Err() != nil && ctx.Err() == nil:
		err = command.ErrNoLeader.With("there was no response in time")
	}
	return fmt.Errorf("the current version stays until the leader confirms the change: %w", err)
}
