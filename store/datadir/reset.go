package datadir

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"

	"github.com/holdfast-db/holdfast/internal/util/atomicfile"
)

// CorruptStatePrefix starts the name that SetStateAside gives to a corrupt state file. The rest of
// the name is the value of Identity.Starts at that time.
const CorruptStatePrefix = StateFile + ".damaged-"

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
			err = fmt.Errorf("move the state file in %s aside: %w", d.path, err)
		}
	}()
	old, err := filepath.Glob(filepath.Join(d.path, CorruptStatePrefix+"*"))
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
	path = filepath.Join(d.path, fmt.Sprint(CorruptStatePrefix, d.id.Starts))
	if err := os.Rename(filepath.Join(d.path, StateFile), path); err != nil {
		return "", err
	}
	// A saved delta is useless without the state file that it applies to.
	if err := os.Remove(filepath.Join(d.path, DeltaFile)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return "", err
	}
	return path, atomicfile.Sync(d.path)
}

// AsidePrefix starts the names of the files that store.State.SetAside writes. A data directory may
// hold such files in addition to its own.
const AsidePrefix = "set-aside-"

// Empty resets the directory for a new node, and closes it. It keeps the certificates, the files
// that were set aside, and whatever the node has not created. The state and the logs must be closed first.
// After a crash during Empty, the node cannot start until FinishEmpty has finished the job.
func (d *Dir) Empty() error {
	if err := d.change("the start of the reset", func(id *Identity) { id.Emptied = true }); err != nil {
		return err
	}
	if err := empty(d.path); err != nil {
		return err
	}
	return d.Close()
}

// EmptyOutdated is like FinishEmpty, but acts only if the node itself began to empty the directory
// because it was outdated.
func EmptyOutdated(path string) error {
	id, err := ReadIdentity(path)
	if err != nil || id.Outdated == nil {
		return nil
	}
	_, err = FinishEmpty(path)
	return err
}

// FinishEmpty finishes an interrupted Empty. done is false if none was in progress.
func FinishEmpty(path string) (done bool, err error) {
	id, err := ReadIdentity(path)
	if err != nil || !id.Emptied {
		return false, nil // Inspect reports any problem
	}
	lock, err := lockDir(path)
	if err != nil {
		return false, err
	}
	defer func() { _ = unlockDir(path, lock) }()
	return true, empty(path)
}

// empty removes the directory's contents. It removes the identity last, after the other removals
// are durable.
func empty(path string) error {
	if err := removeContents(path); err != nil {
		return err
	}
	if err := os.Remove(filepath.Join(path, IdentityFile)); err != nil {
		return err
	}
	return atomicfile.Sync(path)
}

// isNodeData matches the entries that belong to a node's state, and their temporary forms. Any other
// entry may be an operator's only copy of a backup, an export or a secret.
var isNodeData = regexp.MustCompile(`^(` +
	`(state|stable|log|rewrite)\.db|log|marker|ballast|incoming|archives|replacement|restoring|diverged|unsynced|delta\.copy|` +
	`identity\.(json|spare)|siblings\.json|replica\.(db|head|spare|settings|unstored|reserve|work|new)|` +
	`\.(clock|members|revocations|acl-reset|job-key-.*|holdfast-tmp-.*)` +
	`)(\.(tmp|new|part|incomplete|sums|spare|probe|damaged-\d+))*$`).MatchString

// removeContents durably removes the node's data, except the identity and the entries named in keep.
func removeContents(path string, keep ...string) error {
	entries, err := os.ReadDir(path)
	if err != nil {
		return err
	}
	for _, e := range entries {
		if name := e.Name(); isNodeData(name) && name != IdentityFile && !slices.Contains(keep, name) {
			if err := os.RemoveAll(filepath.Join(path, name)); err != nil {
				return err
			}
		}
	}
	return atomicfile.Sync(path)
}
