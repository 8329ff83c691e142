package store

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/holdfast-db/holdfast/store/disk"
)

// CorruptStatePrefix starts the name of a corrupt state file that was set aside. The rest of the
// name is the number of the start that renamed it.
const datadirCorruptStatePrefix = datadirStateFile + ".damaged-"

// SetStateAside renames the state file, so that store.OpenState creates a new one, and returns the
// new path. It deletes any state file that was set aside earlier. The state must not be open. The
// change is durable when SetStateAside returns.
func (d *Dir) SetStateAside() (path string, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.closed {
		return "", os.ErrClosed
	}
	defer func() {
		if err != nil {
			err = fmt.Errorf("set the state in %s aside: %w", d.path, err)
		}
	}()
	old, err := filepath.Glob(filepath.Join(d.path, datadirCorruptStatePrefix+"*"))
	if err != nil {
		return "", err
	}
	for _, name := range old {
		if err := os.Remove(name); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return "", err
		}
	}
	// Record first that the directory need not have a state file, so that Inspect accepts it after
	// a crash at any later step.
	id := d.id
	id.HasState = false
	if err := writeIdentity(d.path, id, d.step); err != nil {
		return "", err
	}
	d.setLocked(id)
	path = filepath.Join(d.path, fmt.Sprint(datadirCorruptStatePrefix, d.id.Starts))
	if err := os.Rename(filepath.Join(d.path, datadirStateFile), path); err != nil {
		return "", err
	}
	// A saved delta is useless without the state file that it applies to.
	if err := os.Remove(filepath.Join(d.path, datadirDeltaFile)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return "", err
	}
	return path, disk.SyncPath(d.path)
}
