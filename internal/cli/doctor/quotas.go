package doctor

import (
	"context"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/units"
)

// Quotas describes the quotas that are used up.
type Quotas struct {
	// Unexamined is the reason why the quotas could not be listed.
	Unexamined string `json:",omitempty"`
	// Full counts them. Their prefixes are parts of keys, which a Cluster does not contain.
	Full int `json:",omitempty"`
}

func (q *Quotas) fetch(ctx context.Context, c *client.Client) error {
	all, _, err := c.Quotas(ctx)
	for _, quota := range all {
		if isFull(quota) {
			q.Full++
		}
	}
	return err
}

// isFull reports whether 95% of a limit is used. A limit in bytes rejects writes before it is reached exactly.
func isFull(q command.Quota) bool {
	reached := func(used, limit uint64) bool { return limit > 0 && used >= limit-limit/20 }
	return reached(q.Keys, q.MaxKeys) || reached(q.Bytes, q.MaxBytes)
}

// diagnose does not report Unexamined, because Placeholders has failed to list the quotas too.
func (q Quotas) diagnose(r reporter) {
	if q.Full > 0 {
		r.add(Warning, "limits", "find the prefixes with holdfast quota list, and delete keys or raise the limits", "writes fail or will soon fail under %s, of which at least 95%% is used", units.Plural(q.Full, "quota"))
	}
}
