//go:build linux

package sim

import (
	"path/filepath"
	"testing"

	"github.com/holdfast-db/holdfast/internal/testutil/faultfs"
)

// disks holds one faultfs file system per member. Each tracks which data has been synced.
type disks struct {
	byName map[string]*faultfs.FS
	// work carries functions to a goroutine outside the synctest bubble. Code that talks to the
	// file system processes runs there, because it must not use the bubble's channels. Virtual time
	// stands still until the function returns.
	work chan func()
	done chan struct{}
}

// mountDisks mounts a file system for each named member, or skips the test if this machine cannot.
// It must be called outside any synctest bubble.
func mountDisks(t *testing.T, names []string) *disks {
	d := &disks{byName: map[string]*faultfs.FS{}, work: make(chan func()), done: make(chan struct{})}
	for _, name := range names {
		d.byName[name] = faultfs.Mount(t)
	}
	go func() {
		for f := range d.work {
			f()
			d.done <- struct{}{}
		}
	}()
	t.Cleanup(func() { close(d.work) })
	return d
}

// dataDir returns the path of a member's data directory.
func (d *disks) dataDir(name string) string { return filepath.Join(d.byName[name].Path(), "data") }

// losePower replaces a member's disk with the state that a power loss would leave, and returns the
// new data directory.
func (d *disks) losePower(name string, seed uint64) (folder string) {
	d.outside(func() { d.byName[name] = d.byName[name].Crash(-1, seed) })
	return d.dataDir(name)
}

// copy replaces a member's disk with the state that a process crash would leave, and returns the
// new data directory.
func (d *disks) copy(name string) (folder string) {
	d.outside(func() { d.byName[name] = d.byName[name].Copy() })
	return d.dataDir(name)
}

// outside runs f on the goroutine outside the bubble and waits for it.
func (d *disks) outside(f func()) {
	d.work <- f
	<-d.done
}
