package journal

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"iter"
	"maps"
	"slices"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store"
	"github.com/holdfast-db/holdfast/store/disk"
	"github.com/holdfast-db/holdfast/store/snapfile"
)

// Compose writes a new journal from changes that did not come from a Holdfast cluster, and returns
// the journal's last point in time. The store must not hold a journal yet.
//
// Consecutive changes with the same nonzero At.Revision become one revision, and revisions are
// renumbered. A delete of the empty key deletes all keys. Compose keeps all key names in memory. If
// it fails, it removes the files that it has written.
//
// After the last change, Compose calls covered for the Prefix, ACLMode and Mirrored of the base.
func Compose(
	ctx context.Context, to Store, r Recipients, changes iter.Seq2[command.Change, error], covered func() (snapfile.Info, error),
) (last command.PointInTime, err error) {
	if c, err := List(ctx, to); err != nil {
		return last, err
	} else if len(c.files) > 0 || c.has(manifestName) {
		return last, fmt.Errorf("%s already contains a journal", to)
	}

	c := &composer{to: to, recipients: r, keys: map[string]composedKey{}}
	defer func() {
		if err != nil {
			for _, f := range c.written {
				_ = to.Delete(context.WithoutCancel(ctx), f.Name)
			}
		}
	}()

	var revision []command.Change
	for ch, err := range changes {
		if err == nil && len(revision) > 0 && (ch.At.Revision == 0 || ch.At.Revision != revision[0].At.Revision) {
			err, revision = c.add(ctx, revision), nil
		}
		if err != nil {
			return last, err
		}
		revision = append(revision, ch)
	}
	if len(revision) == 0 {
		return last, errors.New("there are no changes to write")
	}

	info, err := covered()
	if err != nil {
		return last, err
	}
	if err := c.add(ctx, revision); err != nil {
		return last, err
	}
	if err := c.flush(ctx); err != nil {
		return last, err
	}

	m := Manifest{Format: manifestFormat, Cluster: c.first.Cluster, Recipients: r.sorted(), End: endAt(composedTimeline, c.segment.to)}
	c.written = append(c.written, File{Name: manifestName})
	if err := putBytes(ctx, to, manifestName, m.encode()); err != nil {
		return last, err
	}

	// Write the base last, so that a killed process leaves an invalid journal and not one that
	// looks complete but is too short.
	_, err = storeBaseSnapshot(ctx, to, disk.Scratch{}, r, func(f *File, w io.Writer) error {
		f.Timeline, f.To = composedTimeline, c.first
		info.Cluster, info.Revision, info.Wall = c.first.Cluster, 1, c.first.Time
		return snapfile.Write(ctx, w, &info, disk.Scratch{}, func(func(*command.Change) error) error { return nil })
	})
	return c.segment.to, err
}

var composedTimeline = Timeline{Epoch: 1, Number: 1, Start: 1}

type composer struct {
	to         Store
	recipients Recipients
	first      command.PointInTime
	segment    *segmentBuilder
	keys       map[string]composedKey
	written    []File
}

type composedKey struct {
	at      command.Position
	created uint64
}

func (c *composer) add(ctx context.Context, changes []command.Change) error {
	if c.segment == nil {
		var seed command.Lineage
		_, _ = rand.Read(seed[:])
		id := hex.EncodeToString(seed[:])
		c.first = command.PointInTime{Cluster: command.ShortID(id), Epoch: 1, Revision: 1, Lineage: id, Time: changes[0].Wall.UTC()}
		c.segment = newSegment(c.first, c.recipients)
	}
	revision := c.segment.to.Revision + 1
	var made []command.Change
	for _, ch := range changes {
		keys := []string{ch.Record.Key}
		if ch.Record.Key == "" {
			keys = slices.Sorted(maps.Keys(c.keys))
		}
		for _, key := range keys {
			was := c.keys[key]
			ch.Record.Key, ch.Prev, ch.Record.CreateRevision = key, was.at, cmp.Or(was.created, revision)
			if ch.Deleted {
				delete(c.keys, key)
			} else {
				c.keys[key] = composedKey{command.Position{Revision: revision, K: uint32(len(made))}, ch.Record.CreateRevision}
			}
			made = append(made, ch)
		}
	}
	if len(made) == 0 {
		return nil
	}
	if err := c.segment.add(store.AppendRevision(nil, c.segment.to, changes[0].Wall, made)); err != nil || !c.segment.full() {
		return err
	}
	return c.flush(ctx)
}

func (c *composer) flush(ctx context.Context) error {
	if c.segment.empty() {
		return nil
	}
	f, err := c.segment.put(ctx, c.to, composedTimeline)
	c.written = append(c.written, f)
	return err
}
