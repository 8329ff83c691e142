package undo

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/holdfast-db/holdfast/command"
)

const onlyCopy = "keys that were moved here from outside the prefix lose their only copy"

// Effects adds the effects of undoing the changes that r selects to p, as far as history shows them. maybeEphemeral
// is as in command.UndoPlan, and oldest is the oldest revision in history.
func Effects(ctx context.Context, c Reader, r Request, oldest uint64, maybeEphemeral bool, p *command.Plan) error {
	var (
		revisions []uint64
		recreates = r.To < oldest
		sent      = map[string]*command.Plan{} // by the job that moved the keys
		covered   = map[string]bool{}          // the jobs whose source is under the prefix too
		returned  = sync.OnceValues(func() (map[movedValue]bool, error) { return returnedValues(ctx, c, max(r.To, oldest), r.Index) })
	)

	err := HistoryLog(ctx, c, r.Prefix, max(r.To, oldest), min(cmp.Or(r.Last, r.Index), r.Index), ChangesOnly)(func(ch *command.Change) error {
		author := command.DecodeAuthor(ch.Author)
		if r.Author != "" && !author.Matches(r.Author) {
			return nil
		}
		recreates = recreates || ch.Deleted
		kind, job := author.MadeFor()
		switch byJob := kind == command.PurposeMove; {
		case byJob && ch.Deleted:
			covered[job] = true
		case byJob:
			sent[job] = cmp.Or(sent[job], new(command.Plan))
			atSource, err := returned()
			if err != nil {
				return err
			}
			_, err = c.Read(ctx, command.ReadOptions{Mode: command.ReadStale}, func(v command.View) error {
				if now, ok := current(v, ch); ok && !atSource[movedValue{job, sha256.Sum256(now.Value)}] {
					sent[job].Note(command.EffectOverwrite, onlyCopy, ch.Record.Key)
				}
				return nil
			})
			return err
		case !ch.Deleted && r.Prefix != "" && (len(revisions) == 0 || revisions[len(revisions)-1] != ch.At.Revision):
			revisions = append(revisions, ch.At.Revision)
		}
		return nil
	})

	if maybeEphemeral && (recreates || err != nil) {
		p.Add(command.Effect{
			Kind:    command.EffectLifetime,
			Summary: "keys that may have ended with a session at the source of their former mirror come back as permanent keys",
		})
	}

	for _, job := range slices.Sorted(maps.Keys(sent)) {
		if !covered[job] {
			p.Merge(*sent[job])
		}
	}

	if err == nil && r.Last != r.To+1 { // The undo of one change states its deletes.
		_, err = c.Read(ctx, command.ReadOptions{Mode: command.ReadStale}, func(v command.View) error { return noteEmptied(v, r, oldest, p) })
	}
	for i := 0; i < len(revisions) && err == nil; i++ {
		_, err = c.Read(ctx, command.ReadOptions{Mode: command.ReadStale}, func(v command.View) error { return noteMoved(v, r.Prefix, revisions[i], p) })
	}
	return err
}

// noteEmptied notes an undo that reaches back before its prefix was filled, as a wrong date does. Several changes of an
// author need only make up most of the keys, because other clients may have a few there.
func noteEmptied(v command.View, r Request, oldest uint64, p *command.Plan) error {
	deleted, kept, earlier, written := 0, 0, 0, map[uint64]bool{}
	err := v.ScanChangesAt(r.Prefix, "", min(r.Index, v.Revision()), func(ch command.Change) bool {
		selected := ch.At.Revision <= cmp.Or(r.Last, r.Index) && (r.Author == "" || command.DecodeAuthor(ch.Author).Matches(r.Author))
		if selected && ch.Record.CreateRevision > r.To {
			deleted, written[ch.At.Revision] = deleted+1, true
		} else {
			kept++
		}
		return kept == 0 || r.Author != ""
	})
	if err == nil && deleted > 0 && r.To >= max(oldest, 1) {
		err = v.ScanKeysAt(command.Range{Prefix: r.Prefix}, r.To, func(string, uint64) bool { earlier++; return earlier < deleted })
	}
	left, severalByAuthor := max(kept, earlier), r.Author != "" && len(written) > 1
	if err == nil && deleted > max(left, 1) && (left == 0 || severalByAuthor) {
		p.Add(command.Effect{
			Kind: command.EffectMassDelete, Count: deleted,
			Summary: fmt.Sprintf("the undo reaches back before the keys under %q were created, and deletes them", cmp.Or(r.Prefix, "/")),
		})
	}
	return err
}

// movedValue identifies a value that a job has moved.
type movedValue struct {
	job string
	sum [sha256.Size]byte
}

// returnedValues finds the keys that a job moved away in a range of revisions and that exist again. It returns their values.
func returnedValues(ctx context.Context, c Reader, after, through uint64) (map[movedValue]bool, error) {
	values := map[movedValue]bool{}
	return values, HistoryLog(ctx, c, "", after, through, ChangesOnly)(func(ch *command.Change) (err error) {
		if kind, job := command.DecodeAuthor(ch.Author).MadeFor(); kind == command.PurposeMove && ch.Deleted {
			_, err = c.Read(ctx, command.ReadOptions{Mode: command.ReadStale}, func(v command.View) error {
				if now, err := v.Get(ch.Record.Key); err == nil {
					values[movedValue{job, sha256.Sum256(now.Value)}] = true
				}
				return nil
			})
		}
		return err
	})
}

// current returns the record of a change's key, and reports whether the change has written it.
func current(v command.View, ch *command.Change) (command.Record, bool) {
	now, err := v.Get(ch.Record.Key)
	return now, err == nil && now.ModifyRevision == ch.At.Revision
}

// noteMoved notes the keys under prefix that got their value from a key outside it, which the same revision deleted
// and which is still missing.
func noteMoved(v command.View, prefix string, revision uint64, p *command.Plan) error {
	gone := map[[sha256.Size]byte]bool{}
	err := v.ChangesAfter("", command.EndOf(revision-1), revision, func(ch command.Change) bool {
		if !ch.Deleted || strings.HasPrefix(ch.Record.Key, prefix) {
			return true
		}
		if _, err := v.Get(ch.Record.Key); errors.Is(err, command.ErrKeyNotFound) {
			if was, err := v.ChangeAt(ch.Prev); err == nil {
				gone[sha256.Sum256(was.Record.Value)] = true
			}
		}
		return true
	})
	if err != nil || len(gone) == 0 {
		return err
	}
	return v.ChangesAfter(prefix, command.EndOf(revision-1), revision, func(ch command.Change) bool {
		if now, ok := current(v, &ch); ok && gone[sha256.Sum256(now.Value)] {
			p.Note(command.EffectOverwrite, onlyCopy, strings.Clone(ch.Record.Key))
		}
		return true
	})
}
