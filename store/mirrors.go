package store

import (
	"errors"

	"github.com/holdfast-db/holdfast/command"
)

// SpaceCursors holds the cursor of each mirror under its ID. Cursors are no settings: they change with every write of
// their mirror, and a restore must drop them, since the keys are others then.
const SpaceCursors = systemSpace + "m/"

const mirrorsKey = SpaceSettings + command.SettingMirrors

// mirrorCache spares writes the reading of the list of mirrors. State.applying guards it.
type mirrorCache struct {
	mirrors []command.Mirror
	filled  bool
	at      uint64 // State.SettingsChanged when it was filled
}

// Mirrors lists the mirrors that the cluster is the target of, as the batch leaves them so far. The caller must not
// change the list.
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
	if err == nil && !b.settings { // what the batch has changed may yet be discarded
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

// MirrorCursor returns the cursor of a mirror; nil when it has none.
func (v *View) MirrorCursor(id string) ([]byte, error) {
	rec, err := v.Get(SpaceCursors + id)
	if errors.Is(err, command.ErrKeyNotFound) {
		return nil, nil
	}
	return rec.Value, err
}
