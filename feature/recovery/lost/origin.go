package lost

import (
	"context"
	"errors"
	"strconv"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
)

// withOrigin returns the context in which the key is recovered. Values alone cannot tell such a write,
// which a later lost change may replace, from a client's.
func (k *Key) withOrigin(ctx context.Context) context.Context {
	revision := strconv.FormatUint(k.Revision, 10)
	return client.WithPurpose(client.AddReason(ctx, command.RecoveryReason+revision), command.PurposeRecovery.Of(revision))
}

// originOf returns the lost revision that a change has recovered, or 0.
func originOf(ch client.Change) (revision uint64) {
	if kind, id := ch.Author.MadeFor(); kind == command.PurposeRecovery {
		revision, _ = strconv.ParseUint(id, 10, 64)
	}
	return revision
}

// supersedes reports whether ch has recovered an earlier lost change of the key.
func (k *Key) supersedes(ch client.Change) bool {
	origin := originOf(ch)
	return k.fork < origin && origin < k.Revision
}

// isRecoveredBy reports whether ch has recovered the key's change. A later lost change counts too, unless a journal proves this one.
func (k *Key) isRecoveredBy(ch client.Change) bool {
	switch origin := originOf(ch); {
	case ch.Index <= k.fork, origin == 0, origin < k.Revision:
		return false
	case origin > k.Revision && !k.proven:
		return true
	case ch.Op != client.OpPut:
		return k.Action == "delete"
	}
	return k.Action == "put" && ch.Record.Copied().Equal(k.Last.Copied())
}

// isInHistory reports whether the cluster has this very change, as it does if a site has set it aside before a reclaim.
func (k *Key) isInHistory(ctx context.Context, c *client.Client) bool {
	changes, _, _ := c.History(ctx, k.Key, client.Span{From: k.Revision, To: k.Revision}, client.Consistent())
	return len(changes) == 1 && changes[0].Index == k.Revision && !k.at.IsZero() && changes[0].Time.Equal(k.at)
}

// checkOrigin sets untouched if the key has its value from an earlier lost change. Another source may have a change in between.
func (k *Key) checkOrigin(ctx context.Context, c *client.Client) error {
	changes, _, err := c.History(ctx, k.Key, client.Span{Limit: 1}, client.Consistent())
	if errors.Is(err, command.ErrKeyNotFound) {
		return nil
	}
	k.untouched = len(changes) > 0 && k.supersedes(changes[0])
	return err
}

// rewriteUnchanged writes a change again although the key already has its result. The cluster records such writes after a
// recovery, so an earlier change of the key can then no longer replace it.
func (k *Key) rewriteUnchanged(ctx context.Context, c *client.Client) (err error) {
	again := *k
	again.Action = "put"
	if k.Current == 0 {
		again.Action = "delete"
	}
	if k.Current == 0 || k.Last.TTL > 0 || k.isShared(k.Current) {
		err = again.Write(k.withOrigin(ctx), c)
	} else {
		// Only a key's first unchanged put is recorded. Setting and removing a TTL in one revision always is.
		_, _, err = c.Txn(k.withOrigin(ctx), []client.TxnOp{
			{Verb: command.VerbCAS, Key: k.Key, Value: k.Last.Value, Flags: k.Last.Flags, Index: k.Current, TTL: time.Hour},
			{Verb: command.VerbSet, Key: k.Key, Value: k.Last.Value, Flags: k.Last.Flags},
		})
	}
	if isRefused(err) {
		k.written = false // its sources stay in later plans
		return nil
	}
	return err
}
