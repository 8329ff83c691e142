package edgedb

import (
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
)

// Deferred describes overwritten changes that an upstream has left out, so that current values arrive first.
// The replica may lack changes of Keys between After and the revision Until, but has the last change of each
// key up to Until. Replay adds the others in order. The zero value means that nothing is deferred.
type Deferred struct {
	After command.Position
	Until uint64
	Keys  []KeySpan // never modified
}

const (
	// maxDeferredSpans limits Deferred.Keys, which every commit stores.
	maxDeferredSpans = 32
	// deferredMark precedes a Deferred in the meta record. No subset has such a prefix.
	deferredMark = "\x00\x00\x00"
)

// Join returns a Deferred that covers both d and o.
func (d Deferred) Join(o Deferred) Deferred {
	if o.Until == 0 {
		return d
	}
	if d.Until == 0 || o.After.Before(d.After) {
		d.After = o.After
	}
	return Deferred{d.After, max(d.Until, o.Until), Coalesce(slices.Concat(d.Keys, o.Keys), maxDeferredSpans)}
}

// Beyond returns the part of d that is after a position.
func (d Deferred) Beyond(p command.Position) Deferred {
	if p.WholeRevision() >= d.Until {
		return Deferred{}
	}
	if d.After.Before(p) {
		d.After = p
	}
	return d
}

// Hides reports whether the state at a revision may depend on a deferred change.
func (d Deferred) Hides(revision uint64) bool {
	return d.After.WholeRevision() < revision && revision < d.Until
}

// Covers reports whether changes of a key may be deferred.
func (d Deferred) Covers(key string) bool {
	return slices.ContainsFunc(d.Keys, func(s KeySpan) bool { return s.First <= key && key <= s.Last })
}

// affects reports whether the selected keys may lack changes that a read of the revisions from first to last needs.
func (d Deferred) affects(keys command.Versions, first, last uint64) bool {
	return first < d.Until && last > d.After.WholeRevision() && slices.ContainsFunc(d.Keys, func(s KeySpan) bool {
		return keys.Overlaps(command.Versions{From: s.First, To: s.Last + "\x00"})
	})
}

// Delays implements command.Replay.
func (d Deferred) Delays(prefix string, after uint64) bool {
	return d.affects(command.Versions{Prefix: prefix}, after, d.Until)
}

// settle returns h with a compaction point whose state is known. If compaction has overtaken the replay,
// the deferred changes will never arrive, so history then begins after them.
func (d Deferred) settle(h Head) Head {
	if d.Hides(h.Oldest) {
		h.Oldest = min(d.Until, h.Revision)
		h.Buried = max(h.Buried, min(h.Oldest, h.KVRevision))
	}
	return h
}

// Append appends the encoding of d to b.
func (d Deferred) Append(b []byte) []byte {
	return AppendSpans(binary.AppendUvarint(AppendPosition(b, d.After), d.Until), d.Keys)
}

// DecodeDeferred reads a Deferred that Append has encoded.
func DecodeDeferred(f *bytesutil.Fields) Deferred {
	d := Deferred{DecodePosition(f), f.Uvarint(), DecodeSpans(f)}
	if d.Until == 0 || len(d.Keys) > maxDeferredSpans {
		f.Fail("a valid range of deferred changes")
	}
	return d
}

func (s *snapshot) deferred() Deferred { return s.meta.deferred.Beyond(command.EndOf(s.Head.Oldest)) }

// Deferred returns the changes that the replica has yet to replay.
func (r *Replica) Deferred() Deferred { return r.current.Load().deferred() }

// Deferred returns the changes that the view lacks until they are replayed.
func (v *View) Deferred() Deferred { return v.s.deferred() }

// checkReplayed returns command.ErrReplaying if a read of the selected keys at the revisions from first to
// last may need a deferred change.
func (v *View) checkReplayed(keys command.Versions, first, last uint64) error {
	if v.Deferred().affects(keys, first, last) {
		return command.ErrReplaying
	}
	return nil
}

// Replay adds the changes of the deferred keys that are after one position and up to another. It does
// nothing unless after is still Deferred.After.
func (r *Replica) Replay(after, reached command.Position, changes []command.Change) error {
	if err := r.write(func(s *snapshot) error {
		d := s.deferred()
		if err := validateChanges(changes); err != nil || d.Until == 0 || d.After != after {
			return err
		}
		// The history of a prefix that was added meanwhile is left to Backfill.
		wanted := slices.DeleteFunc(slices.Clone(changes), func(c command.Change) bool {
			return !s.Held.Covers(c.Record.Key) || c.At.Revision <= s.meta.unfilled.floor(onlyKey(c.Record.Key))
		})
		return r.addHistory(wanted, func(m *meta) { m.head, m.deferred = s.Head, d.Beyond(reached) })
	}); err != nil {
		return fmt.Errorf("add deferred changes to the replica: %w", err)
	}
	return nil
}
