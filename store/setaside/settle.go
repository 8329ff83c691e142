package setaside

import (
	"bytes"
	"os"
	"path/filepath"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/atomicfile"
	"github.com/holdfast-db/holdfast/store/datadir"
)

// settledSuffix ends the name of the empty file that marks a set-aside file as settled.
const settledSuffix = ".settled"

// Settle durably records that the changes in a file are in the cluster, or have been dismissed. The file stays,
// because it may be their only copy.
func Settle(path string) error {
	if err := os.WriteFile(path+settledSuffix, nil, datadir.FileMode); err != nil {
		return err
	}
	return atomicfile.Sync(filepath.Dir(path))
}

// IsSettled reports whether Settle has been called for a file.
func IsSettled(path string) bool {
	_, err := os.Lstat(path + settledSuffix)
	return err == nil
}

// Remove deletes a file and its mark.
func Remove(path string) error {
	_ = os.Remove(path + settledSuffix) // the file need not be settled
	return os.Remove(path)
}

// History calls fn for a replica's changes of a key, newest first, until fn returns false.
type History func(key string, fn func(command.Change) bool) error

// repeats reports whether the cluster has made the change c again. Only a later revision counts, so the replica
// from which c was set aside never qualifies.
func (h History) repeats(c *Change) (found bool) {
	err := h(c.Key, func(own command.Change) bool {
		if own.At.Revision <= c.Revision {
			return false
		}
		r := &own.Record
		if found = c.Op == "delete"; !own.Deleted {
			found = c.Op == "put" && bytes.Equal(r.Value, c.Value) && r.Flags == c.Flags && command.FormatTTL(r.TTL) == c.TTL
		}
		return !found
	})
	return found && err == nil
}

// Watch settles a node's files without an operator. The zero value is ready, and is not safe for concurrent use.
type Watch struct {
	// awaited holds one missing change for each file, which is read again only once that change has been repeated.
	// It is nil for an invalid or incomplete file.
	awaited map[string]*Change
}

// SettleIfRepeated settles a complete file if history has its last change of every key, and reports whether it has.
func (w *Watch) SettleIfRepeated(path string, history History) bool {
	if c, seen := w.awaited[path]; seen && (c == nil || !history.repeats(c)) {
		return false
	}
	in, err := os.Open(path)
	if err != nil {
		return false
	}
	defer in.Close()
	if w.awaited == nil {
		w.awaited = map[string]*Change{}
	}
	last, complete := map[string]*Change{}, true
	if err := Read(in, func(c Change, _ command.Record) { last[c.Key], complete = &c, complete && !c.Incomplete }); err != nil || !complete {
		w.awaited[path] = nil
		return false
	}
	for _, c := range last {
		if !history.repeats(c) {
			w.awaited[path] = c
			return false
		}
	}
	return Settle(path) == nil
}
