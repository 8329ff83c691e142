package remotecopy

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/acl"
	"github.com/holdfast-db/holdfast/internal/provenance"
)

// maxMirror is the maximum size of a mirror's JSON description, in bytes.
const maxMirror = 32 << 10

func (c *call) propose(ctx context.Context, cmd command.Command) (command.Result, error) {
	author := c.Author
	if c.who != nil {
		c.who.Sign(&author)
	}
	res, err := c.Node.Propose(provenance.WithAuthor(ctx, &author), cmd)
	return res, cmp.Or(err, res.Err)
}

// awaitRequired serves an empty batch. It waits until the journals that the scope requires have the current revision.
func (c *call) awaitRequired(ctx context.Context) error {
	info, err := c.info(ctx, false)
	if err != nil {
		return err
	}
	for _, prefix := range info.Journaled {
		if _, err := c.propose(ctx, command.JournalBarrier(c.scope.Prefix+prefix, info.Revision)); err != nil {
			return err
		}
	}
	return nil
}

func (c *call) apply(ctx context.Context, b *Batch, items []Item, invalid []Rejection) (a Applied, fenced bool, err error) {
	if b.Mirror != "" {
		if known, err := c.mayMirror(ctx, b.Mirror); !known {
			return a, err == nil, err
		}
	} else if len(items) == 0 {
		return a, false, c.awaitRequired(ctx)
	}

	t := &command.RemoteCopy{Mirror: b.Mirror, Expect: b.Expect, Writes: make([]command.CopiedWrite, 0, len(items))}
	indexes := make([]int, 0, len(items)) // maps each write to its index in items
	for i := range items {
		it := &items[i]
		key := c.scope.Prefix + it.Key
		reason := c.rejectReason(key, it)
		if len(invalid) > 0 && invalid[0].Index == i {
			reason, invalid = cmp.Or(reason, invalid[0].Reason), invalid[1:]
		}
		if reason != "" {
			a.Rejected = append(a.Rejected, Rejection{i, reason})
			continue
		}
		if b.Mirror == "" && strings.HasSuffix(key, command.SemaphoreSuffix) { // a mirror's keys cannot be locked
			err := c.view(ctx, readStale, func(v command.View) error { return command.CheckSemaphoreIdle(v, key) })
			if errors.Is(err, command.ErrKeyLocked) {
				a.Rejected = append(a.Rejected, Rejection{i, err.Error()})
				continue
			} else if err != nil {
				return Applied{}, false, err
			}
		}

		indexes = append(indexes, i)
		t.Writes = append(t.Writes, command.CopiedWrite{
			Key: key, Value: it.Value, Flags: it.Flags, TTL: it.TTL, Delete: it.Deleted, Touch: b.Touch,
			Revision: it.Revision, Written: it.Written,
		})
	}

	if b.Cursor != nil && b.Mirror != "" {
		t.Cursor = b.Cursor.stored(len(a.Rejected) > 0)
	} else if len(t.Writes) == 0 {
		return a, false, nil
	}
	t.KeepsPurpose = c.Author.Purpose != "" && slices.ContainsFunc(t.Writes, func(w command.CopiedWrite) bool { return w.Written != 0 })

	res, err := c.propose(ctx, t)
	if err != nil || !res.OK {
		return Applied{}, err == nil, err
	}

	a.Cursor = t.Cursor
	if res.Txn != nil {
		for _, failed := range res.Txn.Errors {
			a.Rejected = append(a.Rejected, Rejection{Index: indexes[failed.Op]})
		}
	}
	c.logDestructive(b, items, a.Rejected)
	return a, false, nil
}

// logDestructive logs a batch that has deleted or overwritten keys. It omits the changes that a
// mirror replays from its source's history. It also omits a mirror's overwrites, which cannot be
// distinguished from new keys.
func (c *call) logDestructive(b *Batch, items []Item, rejected []Rejection) {
	if b.Touch || b.Cursor != nil {
		return
	}
	skip := map[int]bool{}
	for _, r := range rejected {
		skip[r.Index] = true
	}
	var deleted, overwritten int
	for i := range items {
		switch {
		case skip[i]:
		case items[i].Deleted:
			deleted++
		case items[i].Revision != 0:
			overwritten++
		}
	}
	if deleted+overwritten > 0 {
		c.log("transfer deleted or overwrote keys", "deleted", deleted, "overwritten", overwritten)
	}
}

func (c *call) log(message string, args ...any) {
	if c.Log != nil {
		c.Log.Info(message, slices.Concat([]any{"prefix", c.scope.Prefix}, args, AuthorFields(c.Author))...)
	}
}

// AuthorFields returns the known parts of an author as key-value pairs for a log line.
func AuthorFields(a command.Author) (fields []any) {
	if accessor := a.Accessor.String(); accessor != "" {
		fields = append(fields, "accessor", accessor)
	}
	if a.Address.IsValid() {
		fields = append(fields, "client", a.Address.String())
	}
	if a.Reason != "" {
		fields = append(fields, "reason", a.Reason)
	}
	return fields
}

// rejectReason returns the reason why the node rejects an item, or "" if it accepts the item.
func (c *call) rejectReason(key string, it *Item) string {
	switch err := c.CheckKey(key); {
	case err != nil:
		return err.Error()
	case key == "":
		return "the key of the prefix itself would have no name at the target; delete it or empty its value at the source"
	case c.scope.Excepts(it.Key):
		return "the key is under an excluded prefix"
	case it.Size > c.MaxValue || !it.loaded():
		return fmt.Sprintf("the value is too large: %d bytes, and --max-value is %d", it.Size, c.MaxValue)
	case it.TTL != 0 && command.CheckTTL(it.TTL) != nil:
		return fmt.Sprintf("invalid TTL: %v", command.CheckTTL(it.TTL))
	case c.who != nil && !c.who.May(acl.Write, acl.Key, key):
		return fmt.Sprintf("token %s may not write this key", c.who.Accessor)
	}
	return ""
}

// mayMirror reports whether the mirror id exists and has exactly the request's scope. It returns an
// error unless the client may write the whole scope.
func (c *call) mayMirror(ctx context.Context, id string) (known bool, err error) {
	if err := c.requireAccess(acl.Write, c.scope); err != nil {
		return false, err
	}
	for _, stale := range []bool{true, false} { // the local replica may not have the mirror yet
		info, err := c.info(ctx, stale)
		if err != nil || slices.ContainsFunc(info.Mirrors, func(m Owned) bool {
			return m.ID == id && m.Prefix == c.scope.Prefix && slices.Equal(m.Except, c.scope.Except)
		}) {
			return err == nil, err
		}
	}
	return false, nil
}

func (c *call) setMirror(ctx context.Context, set command.MirrorSet) error {
	m := &set.Mirror
	m.Scope, m.Owner.Credentials = c.scope, command.Credentials{}
	if err := c.requireAccess(acl.Write, c.scope); err != nil {
		return err
	}
	if m.Forward && c.who != nil && (c.who.Root != "" || !c.who.May(acl.Write, acl.Operator, "")) {
		return Forbidden(`token %s needs operator = "write" to set up a mirror that forwards clients' writes and tokens`, c.who.Accessor)
	}
	if b, _ := json.Marshal(m); len(b) > maxMirror || command.Validate(&set) != nil || (m.Forward && m.Owner.Local()) {
		return command.ErrInvalidJob.With("a mirror needs an ID and an owner, and its definition must not exceed %d bytes, including CA certificates",
			maxMirror)
	}
	if _, err := c.propose(ctx, &set); err != nil {
		return err
	}
	if set.Release {
		c.log("mirror released; its keys are now writable", "mirror", m.ID)
	} else {
		c.log("mirror took ownership; its keys are now read-only", "mirror", m.ID, "owner", m.Owner.String())
	}
	return nil
}
