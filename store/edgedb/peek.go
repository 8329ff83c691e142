package edgedb

import "path/filepath"

// Peek returns the named settings of the replica in dir, or nil if it has none yet or they cannot be read.
// It reads only the spare copies and takes no lock, so it also works while an edge runs there.
func Peek(dir string, settings ...string) map[string][]byte {
	spare := readSpare(filepath.Join(dir, spareName), readSettings(filepath.Join(dir, settingsName)).catalog)
	if spare == nil || spare.meta.head.Revision == 0 {
		return nil
	}
	if !spare.hasCommon && spare.catalog.Digest() != spare.digest {
		return nil
	}
	values := map[string][]byte{}
	for _, name := range settings {
		e, _ := spare.catalog.Get(EntryOfSetting + name)
		values[name] = e.Value
	}
	return values
}
