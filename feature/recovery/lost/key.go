package lost

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/keyplan"
	"github.com/holdfast-db/holdfast/store"
)

// conflictSemaphore is the conflict of a semaphore's list of holders that the cluster has refused.
const conflictSemaphore = "changed since, or locks are paused"

// Key is a key that was changed in a timeline after the cluster's history diverged from that
// timeline.
type Key struct {
	Key string
	// Action is "put" or "delete", or "none" if the key already has the recovered state.
	Action   string
	Conflict string `json:",omitempty"`
	// Invalid is set if the conflict is that a schema rejects the key.
	Invalid bool `json:",omitempty"`
	// Revision is the revision of the key's last change in the timeline.
	Revision uint64
	// TTL is the TTL that the key gets. It starts again when the key is written.
	TTL string `json:",omitempty"`
	// Ephemeral is set if the key was to end with its session. It is then deleted instead of written.
	Ephemeral bool `json:",omitempty"`
	// Expired is set if the last change was the key's expiry.
	Expired bool `json:",omitempty"`

	// Sources names the backups, journals and nodes that have this change, in a plan of Gather. Replaces names the backup or
	// journal whose earlier change of the key is left out in favor of a site's.
	Sources  []string `json:",omitempty"`
	Replaces string   `json:",omitempty"`

	// at is the time of the last change, or zero if unknown.
	at time.Time
	// sourceEnd is the last revision of the source.
	sourceEnd uint64
	// disputed is the conflict, if any, that arises from the other sources.
	disputed string
	// written is set once Plan.Apply has recovered the key.
	written bool
	// untouched is set if the key has its recovered state although the cluster has no trace of this change.
	untouched bool
	// Last is the record after the last change. After an expiry, it has the TTL of the previous lost change, if any.
	Last command.Record `json:"-"`
	// fork is the revision at which the timelines diverged.
	fork uint64
	// The field shared is the key's revision when the timelines diverged, and the field Current is
	// its revision now. Each is 0 if the key did not exist at that time.
	shared  uint64
	Current uint64 `json:"-"`
	// proven is set for the change of a journal, which also shows shared.
	proven bool
	// Recovered is set if an earlier run has recovered this change or a later one, and the key differs now.
	Recovered bool `json:"-"`
	// unverified is set if the node could not report the renewals and deletes that history does not show.
	unverified bool
	// maybeEphemeral is setaside.Change.MaybeEphemeral, unless --allow lifetime is set.
	maybeEphemeral bool
}

// conflictMaybeEphemeral is the conflict of a key that only --allow lifetime recovers.
const conflictMaybeEphemeral = "was locked, and may have been meant to end with its session"

// addTo stores k in lost, in place of the key's earlier change.
func (k *Key) addTo(lost map[string]*Key) {
	if earlier := lost[k.Key]; earlier != nil && k.Expired {
		k.Last.TTL = earlier.Last.TTL
	}
	lost[k.Key] = k
}

// Compare decides what to do with a key, from its current state.
func (k *Key) Compare(ctx context.Context, c *client.Client, force bool) error {
	if !k.Expired {
		k.TTL = command.FormatTTL(k.Last.TTL)
	}
	if k.Ephemeral {
		k.Action = "delete"
	}

	now, _, err := c.Get(ctx, k.Key, client.Consistent())
	exists := err == nil
	if !exists && !errors.Is(err, command.ErrKeyNotFound) {
		return err
	}
	k.Current = now.ModifyRevision

	equal := k.Action == "put" && exists && keyplan.Same(&now, &k.Last)
	switch {
	case k.Expired && now.TTL > 0 && (k.Last.TTL == 0 || k.Last.TTL == now.TTL):
		k.Action = "none" // its client may be renewing it here, and otherwise it expires by itself
		return nil
	case now.Session != "":
		return k.compareLocked(ctx, c, now.Session, equal)
	case k.Action == "delete" && !exists, equal && (!k.maybeEphemeral || !k.isShared(k.Current)):
		k.Action, k.untouched = "none", !exists || (now.TTL == 0 && k.isShared(k.Current))
		if exists && !k.isShared(k.Current) {
			return k.checkOrigin(ctx, c)
		}
		return nil
	case exists:
		if inUse, err := isSemaphoreInUse(ctx, c, k.Key); inUse || err != nil {
			k.Conflict = command.ConflictLocked
			return err
		}
	}

	if !force && (!exists || now.TTL > 0 || !k.isShared(k.Current)) {
		if err := k.checkHistory(ctx, c); err != nil {
			return err
		}
	}
	if k.maybeEphemeral && k.Conflict == "" && k.Action == "put" {
		k.Conflict = conflictMaybeEphemeral
	}
	return nil
}

// InvalidRemedy is the advice for keys that were not brought back because they violate a schema.
const InvalidRemedy = "write corrected values to the invalid keys, or repeat the command after holdfast schema unset"

// Validate marks each key as a conflict if a schema would reject the write that Compare has planned.
func Validate(ctx context.Context, c *client.Client, keys ...*Key) error {
	puts := slices.DeleteFunc(slices.Clone(keys), func(k *Key) bool { return k.Conflict != "" || k.Action != "put" })
	if len(puts) == 0 {
		return nil
	}
	err := c.ValidateValues(ctx, "", func(yield func(string, []byte) bool) {
		for _, k := range puts {
			if !yield(k.Key, k.Last.Value) {
				return
			}
		}
	})
	switch {
	case errors.Is(err, errors.ErrUnsupported):
		return nil // the leader validates the writes
	case !errors.Is(err, command.ErrSchemaViolation):
		return err
	case len(puts) == 1:
		return puts[0].noteViolation(err)
	}
	// The node reports only the first violation, so each half is searched separately.
	if err := Validate(ctx, c, puts[:len(puts)/2]...); err != nil {
		return err
	}
	return Validate(ctx, c, puts[len(puts)/2:]...)
}

// noteViolation turns a schema violation into the key's conflict, and returns other errors.
func (k *Key) noteViolation(err error) error {
	if errors.Is(err, command.ErrSchemaViolation) {
		k.Conflict, k.Invalid, err = err.Error(), true, nil
	}
	return err
}

// isShared reports whether the key's change at a revision was its last before the timelines diverged.
func (k *Key) isShared(revision uint64) bool {
	return revision == k.shared || (!k.proven && revision <= k.fork) // a set-aside file does not have the shared state
}

// compareLocked is compare for a key that a session holds. Such a key is never written, so it is a
// conflict unless the end of that session leaves it in the recovered state. An equal value is not enough.
func (k *Key) compareLocked(ctx context.Context, c *client.Client, holder string, equal bool) error {
	s, _, err := c.Session(ctx, holder, client.Consistent())
	if err != nil && !isRefused(err) && !errors.Is(err, command.ErrSessionNotFound) {
		return err
	}
	releaseLost := k.isShared(k.Current) && k.Last.Session != holder
	endDeletes := s.Behavior == command.BehaviorDelete && k.Ephemeral
	endReleases := s.Behavior == command.BehaviorRelease && equal && !releaseLost
	if endDeletes || endReleases {
		k.Action = "none"
	} else {
		k.Conflict = command.ConflictLocked
	}
	return nil
}

// isSemaphoreInUse reports whether key lists the holders of a semaphore that has a contender.
func isSemaphoreInUse(ctx context.Context, c *client.Client, key string) (bool, error) {
	prefix, ok := strings.CutSuffix(key, command.SemaphoreSuffix)
	if !ok {
		return false, nil
	}
	records, _, err := c.List(ctx, prefix+"/", client.Consistent())
	return slices.ContainsFunc(records, func(r command.Record) bool { return r.Semaphore() == key }), err
}

// checkHistory marks a key as a conflict, unless history shows that no client has written or deleted it
// since the timelines diverged. The expiry of the key and the end of its lock do not count.
func (k *Key) checkHistory(ctx context.Context, c *client.Client) error {
	// A key can lose its lock and then expire. The third change is its state before both.
	// An earlier recovery may be further back.
	changes, meta, err := c.History(ctx, k.Key, client.Span{Limit: 16}, client.Consistent())
	if err != nil && !errors.Is(err, command.ErrKeyNotFound) {
		return err
	}

	k.unverified = !meta.ReportsTouched
	if meta.Touched > k.fork && !slices.ContainsFunc(changes, func(ch client.Change) bool { return ch.Index >= meta.Touched && !ch.Expired() }) {
		k.Recovered, k.Conflict = slices.ContainsFunc(changes, k.isRecoveredBy), "renewed or written again since"
		if k.Current == 0 && (len(changes) == 0 || changes[0].Index < meta.Touched) {
			k.Conflict = "probably deleted since"
		}
		return nil
	}

	if k.Current != 0 && k.isShared(k.Current) {
		return nil
	}
	if len(changes) > 0 && k.supersedes(changes[0]) {
		return nil
	}

	for i := 1; i < min(len(changes), 3) && changes[i-1].Index > k.fork && isExpiryOrRelease(ctx, c, changes[i-1], changes[i].Record); i++ {
		if k.isShared(changes[i].Index) || k.supersedes(changes[i]) {
			return nil
		}
		if changes[0].Expired() && keyplan.Same(&changes[i].Record, &k.Last) { // an earlier run has recovered it
			k.Action = "none"
			return nil
		}
	}

	k.Recovered = slices.ContainsFunc(changes, k.isRecoveredBy)
	switch {
	case k.Current != k.shared:
		k.Conflict = "changed since"
	case len(changes) > 0 && changes[0].Index > k.fork:
		k.Conflict = "deleted since"
	case meta.Oldest > k.fork && !isEpochJump(k.fork, meta.Oldest): // a rebuilt cluster has no history from before its epoch
		k.Conflict = "history is too short to show whether it was deleted since"
	}
	return nil
}

// isExpiryOrRelease reports whether ch is only the expiry of the previous record, was, or the end of its lock.
func isExpiryOrRelease(ctx context.Context, c *client.Client, ch client.Change, was command.Record) bool {
	switch {
	case ch.Expired():
		return true
	case was.Session == "":
		return false
	case ch.Op == client.OpPut:
		return ch.Record.Session == "" && keyplan.Same(&ch.Record, &was)
	}
	return endsSession(ctx, c, ch.Index, was.Session)
}

// endsSession reports whether a revision is known to have ended a session. In a key's history, the end of
// its session looks like a client's delete.
func endsSession(ctx context.Context, c *client.Client, revision uint64, id string) (ended bool) {
	before, err := BaseHeader(ctx, c, command.BaseRequest{Revision: revision - 1})
	if err != nil {
		return false
	}
	page, err := c.JournalChanges(ctx, before.Moment)
	if err != nil {
		return false
	}
	_, err = store.ReadPage(page, before.Moment, revision, func(ch *command.Change) error {
		ended = ended || (ch.Deleted && ch.Record.Key == store.SpaceSessions+id)
		return nil
	}, nil)
	return ended && err == nil
}

// Write recovers a key, on the condition that it has not changed since compare.
func (k *Key) Write(ctx context.Context, c *client.Client) (err error) {
	done := true
	switch {
	case k.Conflict != "":
	case k.Action == "put":
		done, _, err = c.Put(ctx, k.Key, k.Last.Value, client.Flags(k.Last.Flags), client.TTL(k.Last.TTL), client.CAS(k.Current))
	case k.Action == "delete":
		done, _, err = c.Delete(ctx, k.Key, client.CAS(k.Current))
	}
	if err == nil && !done && strings.HasSuffix(k.Key, command.SemaphoreSuffix) {
		k.Conflict = conflictSemaphore
	} else if err == nil && !done {
		k.Conflict = "changed since"
	}
	return k.noteViolation(err)
}

// Count counts the keys that need a write, and those with a conflict.
func Count(keys []*Key) (writes, conflicts int) {
	for _, k := range keys {
		if k.Conflict != "" {
			conflicts++
		} else if k.Action != "none" {
			writes++
		}
	}
	return writes, conflicts
}
