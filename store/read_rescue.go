package store

import (
	"errors"
	"strings"

	"github.com/holdfast-db/holdfast/command"
)

// Every request reads settings, such as its token and that token's policies. A torn page that holds
// them would therefore cost all keys. With StateConfig.Rescue, settings survive the loss of any one page:
//
//   - The spare file replaces a lost page of the history.
//   - The history replaces a lost page of the keys table, because it has the last change of each key.
//
// The page is still reported as corrupt.

// mayRescue reports whether rescueSettings may succeed where a read has failed with err.
func (v *View) mayRescue(err error) bool {
	return errors.Is(err, command.ErrCorrupt) && v.spare != nil
}

// rescueSettings is like Scan for a prefix within SpaceSettings, but continues past a corrupt page. It
// calls fn only for the keys up to last, unless that is empty.
func (v *View) rescueSettings(prefix, after, last string, fn func(command.Record) bool) error {
	var lost error
	visit := func(key string, l located) (bool, error) {
		if last != "" && key > last {
			return false, nil
		}
		after = strings.Clone(key)
		rec, err := v.record(after, l, nil)
		if err != nil {
			var ok bool
			if rec, ok = v.spare.record(after, l.stored); !ok {
				lost = err
				return false, err
			}
		}
		return fn(rec), nil
	}
	err := v.scan(prefix, after, false, visit)
	if lost != nil || !errors.Is(err, command.ErrCorrupt) {
		return err
	}
	indexed := v.overlay
	if indexed.replacement, lost = v.file.IndexSettings(v.limit, v.floor); lost != nil {
		return err
	}
	return indexed.scan(prefix, after, false, visit)
}
