package fsm

import (
	"encoding/json"
	"slices"
	"strings"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store"
)

// blockingMirror returns a mirror that forbids the command c, or nil if there is none. A mirror's
// keys are read-only, so it forbids commands that would change them.
func blockingMirror(b *store.Batch, c command.Command) (*command.Mirror, error) {
	mirrors, err := b.Mirrors()
	for i := range mirrors {
		if writesTo(c, &mirrors[i]) {
			return &mirrors[i], nil
		}
	}
	return nil, err
}

// writesTo reports whether the command c would change keys of the mirror m. The mirror's own
// RemoteCopy commands do not count.
func writesTo(c command.Command, m *command.Mirror) bool {
	if c.Kind() == command.KindOnce {
		// A repeated request only gets its stored result, and writes nothing. On the first attempt,
		// the wrapped command is checked separately.
		return false
	}
	if c.Kind() == command.KindExpire {
		return false // expireKey deletes no key of a mirror
	}
	for op := range command.Ops(c) {
		if op.Verb.Writes() && (m.Contains(op.Key) || (op.Verb.IsTree() && m.Overlaps(command.Scope{Prefix: op.Key}))) {
			return command.TraitsOf(c).Mirror != m.ID
		}
	}
	return false
}

// setMirror adds, replaces or releases a mirror. It always deletes the mirror's cursor, which
// fences the node that ran the mirror.
func setMirror(b *store.Batch, c *command.MirrorSet) (command.Result, error) {
	mirrors, err := b.Mirrors()
	if err != nil {
		return command.Result{}, err
	}
	var others []command.Mirror
	added := c.Mirror
	added.Copy = command.MirrorCopy{}
	for _, m := range mirrors {
		switch {
		case m.ID == c.Mirror.ID && m.Prefix == c.Mirror.Prefix && slices.Equal(m.Except, c.Mirror.Except):
			added.Copy = m.Copy
		case m.ID == c.Mirror.ID, !c.Release && m.Overlaps(c.Mirror.Scope):
			return command.Result{Err: m.Refusal()}, nil
		default:
			others = append(others, m)
		}
	}
	if !c.Release {
		if len(others) >= command.MaxMirrors {
			return command.Result{Err: command.ErrInvalidJob.With("the target has %d mirrors, which is the limit", len(others))}, nil
		}
		// Reject a scope with locked keys, because destroying their session would change them
		// behind the mirror's back.
		if key, err := lockedKey(b, c.Mirror.Scope); err != nil || key != "" {
			return command.Result{Err: command.ErrInvalidJob.With("a session at the target holds the lock of %s", command.Quote(key))}, err
		}
		added.Copy.Unfinished = useMirrorCopy(b)
		others = append(others, added)
	}
	if len(others) < len(mirrors) && mirrorsKeepTTLs(b) {
		// Clients could not renew the keys here until now, so they get the whole TTL to do so.
		if err := b.RenewAll(c.Mirror.Scope); err != nil {
			return command.Result{}, err
		}
	}
	b.Delete(store.SpaceCursors + c.Mirror.ID)
	return command.Result{OK: true}, b.SetMirrors(others)
}

// useMirrorCopy reports whether all members maintain Mirror.Copy. If so, it begins the rules that need it.
func useMirrorCopy(b *store.Batch) bool {
	if command.LowestProtocol(b.Members()) >= command.ProtocolFleets {
		b.UseProtocol(command.ProtocolFleets)
	}
	return b.HasUsedProtocol(command.ProtocolFleets)
}

// noteCursor updates the Copy of mirrors[i] from an encoded remotecopy.Cursor. A resync leaves it as it is, because a
// mirror from Consul resyncs after every change, and each change of the setting goes to the edges.
func noteCursor(b *store.Batch, mirrors []command.Mirror, i int, encoded []byte) error {
	var cursor struct {
		At                    struct{ Revision uint64 }
		Incomplete, Ephemeral bool
	}
	_ = json.Unmarshal(encoded, &cursor) // An invalid cursor causes a resync.
	next := mirrors[i].Copy
	next.Ephemeral = next.Ephemeral || cursor.Ephemeral
	if cursor.At.Revision != 0 {
		next.Unfinished = cursor.Incomplete
	}
	if next == mirrors[i].Copy || !useMirrorCopy(b) {
		return nil
	}
	mirrors = slices.Clone(mirrors)
	mirrors[i].Copy = next
	return b.SetMirrors(mirrors)
}

// lockedKey returns a key in the scope that is locked or has a queue, or an empty string if there is
// none.
func lockedKey(b *store.Batch, s command.Scope) (found string, err error) {
	err = b.ScanKeys(store.SpaceHolds, func(name string) bool {
		if _, key, _ := strings.Cut(name[len(store.SpaceHolds):], "/"); s.Contains(key) {
			found = key
		}
		return found == ""
	})
	if err != nil || found != "" {
		return found, err
	}
	err = b.ScanKeys(store.SpaceQueues+s.Prefix, func(name string) bool {
		if key := name[len(store.SpaceQueues):]; s.Contains(key) {
			found = key
		}
		return found == ""
	})
	return found, err
}
