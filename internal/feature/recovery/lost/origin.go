package lost

import (
	"context"
	"fmt"
	"strings"

	"github.com/holdfast-db/holdfast/client"
)

// originNote precedes the lost revision in the reason of a recovered write. Values alone cannot tell such a write,
// which a later lost change may replace, from a client's.
const originNote = "lost writes up to revision "

// withOrigin returns the context in which the key is recovered.
func (k *Key) withOrigin(ctx context.Context) context.Context {
	return client.AddReason(ctx, fmt.Sprint(originNote, k.Revision))
}

// originOf returns the lost revision that a change has recovered, or 0.
func originOf(ch client.Change) (revision uint64) {
	if ch.Author != nil {
		_, text, _ := strings.Cut(ch.Author.Reason, originNote)
		_, _ = fmt.Sscanf(text, "%d", &revision)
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

// reaffirm repeats a change that has no effect. The cluster records such writes after a recovery, so a witness with an
// earlier change of the key then finds a conflict.
func (k *Key) reaffirm(ctx context.Context, c *client.Client) error {
	again := *k
	if again.Action = "put"; k.Current == 0 {
		again.Action = "delete"
	}
	if err := again.Write(k.withOrigin(ctx), c); !isRefused(err) {
		return err
	}
	return nil
}
