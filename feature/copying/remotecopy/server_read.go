package remotecopy

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/fair"
	"github.com/holdfast-db/holdfast/internal/mirrorscope"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
)

const (
	// longestWait limits the wait for a change, and thus how long the request can delay a node's
	// shutdown.
	longestWait = 2 * time.Second
	// searchRevisions is the maximum number of revisions that one call scans for changes in its
	// scope.
	searchRevisions = 1 << 14
)

// viewAt calls fn with a view whose history contains the given position. It returns
// command.ErrCompacted if the position is not part of this cluster's history. If the position has
// no lineage, only its revision is checked.
func (c *call) viewAt(ctx context.Context, o command.ReadOptions, at HistoryPoint, fn func(command.View) error) error {
	err := c.view(ctx, o, func(v command.View) error {
		if at.Revision > v.Revision() {
			return command.ErrCompacted.With("revision %d does not exist in this cluster, which is at revision %d", at.Revision, v.Revision())
		}
		if len(at.Lineage) > 0 {
			if lineage, err := v.LineageAt(at.Revision); err != nil {
				return err
			} else if !bytes.Equal(blindLineage(lineage), at.Lineage) && !bytes.Equal(lineage[:], at.Lineage) {
				return command.ErrCompacted.With("revision %d belongs to a different history, because the cluster was reverted, for example to a backup or to older copies of its disks",
					at.Revision)
			}
		}
		return fn(v)
	})
	if errors.Is(err, command.ErrCompacted) && o == readStale { // the local replica may just be lagging
		return c.viewAt(ctx, readConsistent, at, fn)
	}
	return err
}

// withLineage adds the hashed lineage of its revision to a position; see blindLineage.
func withLineage(v command.View, at command.Position) (HistoryPoint, error) {
	lineage, err := v.LineageAt(at.Revision)
	if err != nil {
		return HistoryPoint{}, err
	}
	return HistoryPoint{at, blindLineage(lineage)}, nil
}

// blindLineage returns a hash of a lineage, which is given to clients in place of the lineage. A
// lineage also depends on keys outside the client's scope, so a client that knew two consecutive
// lineages could confirm a guess at the value of such a key. The hash prevents this, because the
// next lineage cannot be computed from it.
func blindLineage(lineage command.Lineage) []byte {
	sum := sha256.Sum256(append([]byte("holdfast transfer position\x00"), lineage[:]...))
	return sum[:len(lineage)]
}

func (c *call) position(ctx context.Context, look SnapshotOptions) (at HistoryPoint, err error) {
	o := readConsistent
	if look.Stale {
		o = readStale
	}
	err = c.viewAt(ctx, o, EndOf(look.Revision), func(v command.View) (err error) {
		at, err = withLineage(v, command.EndOf(cmp.Or(look.Revision, v.Revision())))
		return err
	})
	return at, err
}

func (c *call) query(ctx context.Context, at HistoryPoint, q *Query) (page Page, err error) {
	// Wait for the replica to catch up before taking a slot, so that no slot is held while waiting.
	o := readStale
	if at.Revision == 0 {
		o = readConsistent
	}
	if err := c.viewAt(ctx, o, at, func(command.View) error { return nil }); err != nil {
		return page, err
	}
	user := fair.UserOf(&c.Author)
	if err := c.Slots.Acquire(ctx, user, 1); err != nil {
		return page, err
	}
	defer c.Slots.Release(user, 1)
	err = c.viewAt(ctx, readStale, at, func(v command.View) (err error) {
		mirrored, err := mirrorscope.ReadMirroredScopes(v)
		if err == nil {
			page, err = q.evaluate(&viewTable{view: v, scope: c.scope, revision: cmp.Or(at.Revision, v.Revision()), mirrored: mirrored})
		}
		return err
	})
	return page, err
}

func (c *call) changes(ctx context.Context, q *ChangeQuery) (found Changes, err error) {
	changed, stop := c.Node.Watch(command.Target{Kind: command.TargetPrefix, Key: c.scope.Prefix})
	defer stop()
	gather := func(v command.View) (err error) {
		mirrored, err := mirrorscope.ReadMirroredScopes(v)
		if err == nil {
			found, err = (&viewTable{view: v, scope: c.scope, mirrored: mirrored}).changes(q)
		}
		return err
	}
	// Use a consistent read, because only the leader can confirm that there are no new changes.
	if err := c.viewAt(ctx, readConsistent, q.After, gather); err != nil || found.Count > 0 || found.More || q.Wait <= 0 {
		return found, err
	}
	select {
	case <-changed:
		err = c.viewAt(ctx, readStale, q.After, gather)
	case <-time.After(min(q.Wait, longestWait)):
	case <-ctx.Done():
		err = ctx.Err()
	}
	return found, err
}

// viewTable is a table over one scope of a node's state at one revision.
type viewTable struct {
	view     command.View
	scope    command.Scope
	revision uint64
	mirrored mirrorscope.MirroredScopes

	// These fields cache the last author that was decoded: its encoded form, and the result.
	author  []byte
	decoded command.Author
	moved   bool
}

func (t *viewTable) item(ch *command.Change) Item {
	rec := &ch.Record
	it := Item{
		Key: rec.Key[len(t.scope.Prefix):], Value: rec.Value, Size: uint64(len(rec.Value)), Flags: rec.Flags,
		Revision: ch.At.Revision, Deleted: ch.Deleted, Locked: rec.Session != "", TTL: rec.TTL,
		MaybeEphemeral: !ch.Deleted && t.mirrored.MayEnd(rec.Key),
	}
	if it.Locked {
		it.Ephemeral, _ = t.view.IsEphemeral(*rec) // Without its session, the key counts as an ordinary lock.
	}
	if !bytes.Equal(ch.Author, t.author) {
		t.author, t.decoded = ch.Author, *cmp.Or(command.DecodeAuthor(ch.Author), &command.Author{})
		kind, _ := t.decoded.MadeFor()
		t.moved = kind == command.PurposeMove
	}
	it.Copied, it.Moved = !t.decoded.Written.IsZero(), t.moved
	if written := cmp.Or(t.decoded.Written, ch.Wall); !written.IsZero() {
		it.Written = written.UnixNano()
	}
	return it
}

// scan implements table. It seeks past excluded prefixes instead of reading them, because they may
// hold most of the store.
func (t *viewTable) scan(from string, fn func(*Item) bool) error {
	var (
		after string
		it    Item
	)
	if from != "" {
		after = t.scope.Prefix + strings.TrimSuffix(from, "\x00")
	}
	for jumped := true; jumped; {
		jumped = false
		if err := t.view.ScanChangesAt(t.scope.Prefix, after, t.revision, func(ch command.Change) bool {
			it = t.item(&ch)
			for _, except := range t.scope.Except {
				if strings.HasPrefix(it.Key, except) {
					after, jumped = max(t.scope.Prefix+except+"\xff", ch.Record.Key), true
					return false
				}
			}
			return fn(&it)
		}); err != nil {
			return err
		}
	}
	return nil
}

func (t *viewTable) get(key string) (Item, error) {
	it, full := Item{Key: key, Deleted: true}, t.scope.Prefix+key
	if full == "" || full[0] == 0 || t.scope.Excepts(key) { // system records start with a zero byte
		return it, nil
	}
	err := t.view.ScanChangesAt(full, "", t.revision, func(ch command.Change) bool {
		if ch.Record.Key == full {
			it = t.item(&ch)
		}
		return false
	})
	return it, err
}

func (t *viewTable) changes(q *ChangeQuery) (c Changes, err error) {
	v := t.view
	last := min(v.Reach(q.After.Revision, searchRevisions), v.Revision())
	if err := v.ChangesAfter(t.scope.Prefix, q.After.Position, last, func(ch command.Change) bool {
		if !t.scope.Contains(ch.Record.Key) {
			return true
		}
		it := t.item(&ch)
		if !q.CountOnly {
			it.Key, it.Value = strings.Clone(it.Key), bytesutil.AppendLarge(nil, it.Value)
		}
		c.First = cmp.Or(c.First, ch.Wall)
		return c.Add(q, ch.At, it)
	}); err != nil {
		return c, err
	}
	if !c.More {
		c.Reached, c.More = EndOf(last), last < v.Revision()
	}
	c.Reached, err = withLineage(v, c.Reached.Position)
	return c, err
}
