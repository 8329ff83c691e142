package store

import (
	"errors"

	"github.com/holdfast-db/holdfast/command"
)

// SpaceCursors holds each mirror's cursor under the mirror's ID. Cursors are not settings, because
// they change with every write of their mirror, and because a restore replaces the keys and must
// drop them.
const SpaceCursors = systemSpace + "m/"

const mirrorsKey = SpaceSettings + command.SettingMirrors

// mirrorCache saves each write from reading the list of mirrors. State.applying guards it.
type mirrorCache struct {
	mirrors []command.Mirror
	filled  bool
	at      uint64 // value of State.SettingsChanged when the cache was filled
}

// Mirrors lists the mirrors that write to this cluster, including the batch's changes so far. The
// caller must not modify the list.
func (b *Batch) Mirrors() ([]command.Mirror, error) {
	cache, now := &b.s.mirrors, b.s.SettingsChanged()
	if cache.filled && cache.at == now && !b.settings {
		return cache.mirrors, nil
	}
	rec, _, err := b.Get(mirrorsKey)
	if err != nil {
		return nil, err
	}
	mirrors, err := command.DecodeMirrors(rec.Value)
	if err == nil && !b.settings { // the batch's changes may still be discarded
		*cache = mirrorCache{mirrors, true, now}
	}
	return mirrors, b.fail(err)
}

// SetMirrors replaces the list of mirrors.
func (b *Batch) SetMirrors(mirrors []command.Mirror) error {
	if len(mirrors) == 0 {
		b.Delete(mirrorsKey)
		return b.err
	}
	return b.Set(mirrorsKey, mustJSON(mirrors), 0)
}

// MirrorCursor returns the cursor of a mirror, or nil if it has none.
func (v *View) MirrorCursor(id string) ([]byte, error) {
	rec, err := v.Get(SpaceCursors + id)
	if errors.Is(err, command.ErrKeyNotFound) {
		return nil, nil
	}
	return rec.Value, err
}
