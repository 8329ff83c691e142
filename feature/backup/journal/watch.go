package journal

import (
	"context"
	"os"
	"time"
)

// dirWatch notices that a directory has lost files, and lists it only if there is a sign of that.
// The modification time shows changes from any host, but the writer's own segments can mask them.
// The kernel's notifications are never masked, but cover only this host.
//
// A nil dirWatch notices nothing. Other stores have no cheap sign, and rely on maintenance.
type dirWatch struct {
	dir      Dir
	timeline Timeline
	faults   int // the number of faults that the writer could not repair
	modified time.Time
	removals removals
	suspect  func(name string) // is called for each file that is modified in place
}

// watchDir watches the journal in s, whose catalog is c. It returns nil unless s is a directory.
func watchDir(s Store, c *Catalog, suspect func(string)) *dirWatch {
	dir, ok := s.(Dir)
	if !ok {
		return nil
	}
	return &dirWatch{dir: dir, timeline: c.newest().Timeline, faults: len(c.Faults), removals: watchRemovals(dir), suspect: suspect}
}

func (d *dirWatch) close() {
	if d != nil {
		d.removals.close()
	}
}

// touched reports whether the modification time may have changed since the last call.
func (d *dirWatch) touched() bool {
	info, err := os.Stat(string(d.dir))
	if err != nil {
		return true
	}
	before := d.modified
	d.modified = info.ModTime()
	return !d.modified.Equal(before)
}

// check returns errReload if the journal has a new gap, or cannot restore revision. wrote is true if
// the caller has added a file since the last check, which explains a new modification time.
func (d *dirWatch) check(ctx context.Context, revision uint64, wrote bool) error {
	if d == nil {
		return nil
	}
	if touched := d.touched(); !d.removals.occurred(d.suspect) && (wrote || !touched) {
		return nil
	}
	intact := func(c *Catalog) bool { return c.reaches(d.timeline, revision) && len(c.Faults) <= d.faults }
	// The usual cause is maintenance. Try the names alone first, because List waits until deletes have ended.
	entries, err := os.ReadDir(string(d.dir))
	if err != nil {
		return errReload
	}
	names := make([]Object, len(entries))
	for i, e := range entries {
		names[i].Name = e.Name()
	}
	if intact(catalogOf(names)) {
		return nil
	}
	if c, err := List(ctx, d.dir); err != nil || intact(c) {
		return err
	}
	return errReload
}
