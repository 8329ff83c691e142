package filescmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"

	"github.com/holdfast-db/holdfast/feature/delivery/keydir"
	"github.com/holdfast-db/holdfast/feature/delivery/loop"
)

// This file implements loop.Target for files.

type fileEvent = loop.Event[int]

const stagingName = "staged"

func (n *installer) stagingDir() string { return filepath.Join(n.store.Dir(), stagingName) }

// isNew reports whether the offered version replaces another one that the hooks have installed.
func (n *installer) isNew() bool {
	return n.State.Current.Digest != "" && n.State.Current.Digest != n.digest
}

// Check runs --check, and reads the files that the write will replace.
func (n *installer) Check(ctx context.Context) error {
	if err := n.checkStaged(ctx); err != nil {
		return fmt.Errorf("nothing was changed, because %w", err)
	}
	undo := savedFiles{}
	if err := n.addFiles(undo, n.plan.names); err != nil {
		return err
	}
	if len(undo) > 0 && n.isNew() && n.target.populated() {
		maps.Copy(undo, n.undoOfUntested(n.plan))
	}
	n.stored.Undo = undo
	return nil
}

// checkStaged runs --check on a private copy of the target as the plan would leave it.
func (n *installer) checkStaged(ctx context.Context) error {
	if !n.hooks.HasCheck() {
		return nil
	}
	if !n.target.isDirectory() { // The copy of a directory stays, so that the next version needs only its changes.
		defer func() { _ = os.RemoveAll(n.stagingDir()) }()
	}
	path, _ := filepath.Abs(n.target.path)
	staged := filepath.Join(n.stagingDir(), filepath.Base(path))
	err := os.Mkdir(n.stagingDir(), 0o700)
	if err == nil || errors.Is(err, fs.ErrExist) {
		err = n.plan.stage(staged, n.retrying)
	}
	if err != nil {
		return fmt.Errorf("the new version cannot be staged for --check: %w", err)
	}
	return n.hooks.Check(ctx, staged)
}

func (n *installer) Write() fileEvent {
	e := fileEvent{Kind: loop.Written, Changes: len(n.plan.names) > 0, Revertible: n.target.populated()}
	e.Err = n.write()
	if e.Err != nil {
		return e
	}
	if !e.Changes && n.digest == n.State.Current.Digest {
		n.renewCopy(n.plan)
		return e
	}
	files, last, undo := n.readCopy(n.plan), n.copyInScope(n.plan), n.stored.Undo
	switch {
	case !n.isNew():
	case !e.Revertible && last.populated():
		undo, e.Changes, e.Revertible = undo.overlaid(last.recreated()), true, true
	case !e.Changes && !(files.includesValues(last) && last.includesValues(files)): // Another command has written the files, without reloading them.
		undo, e.Changes, e.Revertible = last.undoOf(n.plan), true, e.Revertible && len(last) > 0
	}
	if e.Revertible && len(undo) > 0 {
		number := n.stored.LastUndo + 1
		if err := n.stored.setUndo(number, undo, n.contents); err != nil {
			e.Err = fmt.Errorf("cannot save the last good version: %w", err)
			return e
		}
		e.Rebase = func(saved int) int { return cmp.Or(saved, number) }
	}
	n.setCopy(last, files, n.plan)
	n.stored.Undo = nil
	return e
}

func (n *installer) Restore() error {
	s := &n.stored
	first := cmp.Or(n.State.Current.Saved, s.LastUndo+1)
	saved, err := s.loadUndoes(first, s.LastUndo+1, n.contents)
	if err != nil {
		return fmt.Errorf("cannot restore the last good version: %w", err)
	}
	s.dropUndoes(first, s.LastUndo+1)
	s.Undo, n.State.Current.Saved = s.Undo.overlaid(saved), 0
	hasCopy := len(s.Copy.Entries) > 0
	for name, file := range saved {
		if !file.Exists {
			s.Copy.Delete(name)
		} else if hasCopy {
			s.Copy.Set(name, file)
		}
	}
	if n.Emptied() {
		s.Undo, err = s.Undo.overlaid(savedFiles(s.Copy.Entries).recreated()), os.MkdirAll(n.target.root(), 0o755)
		n.save() // After a kill, the target may no longer be empty.
	}
	if w := n.target.writer; w != nil {
		s.Undo.announceTo(w)
		defer w.Settle()
	}
	if err := cmp.Or(err, s.Undo.restore(n.target.root(), n.contents)); err != nil {
		return fmt.Errorf("cannot restore the last good version: %w", err)
	}
	n.target.restored(s.Undo)
	s.Undo = nil
	return nil
}

// announceTo tells w that s is about to be restored. It drops the deletions of the entries that w has not made.
func (s savedFiles) announceTo(w *keydir.Writer) {
	var folders []string
	files := map[string]keydir.Claim{}
	for name, file := range s {
		switch {
		case file.Mode.IsDir():
			folders = append(folders, name)
		case file.Exists:
			files[name] = keydir.Claim{Sum: file.Sum, Borrowed: !file.Owned}
		case w.Made(name):
			files[name] = keydir.Claim{}
			w.Remember(name) // The version will be tried again.
		default:
			delete(s, name)
		}
	}
	w.Expect(files, folders)
}

func (n *installer) Reload(ctx context.Context) error { return n.hooks.Reload(ctx) }

func (n *installer) Emptied() bool {
	return !n.target.populated() && savedFiles(n.stored.Copy.Entries).populated()
}

func (n *installer) Save() error {
	n.locator.setParent(filepath.Dir(n.store.Dir())) // The target may be new.
	return n.saveState()
}

func (n *installer) saveState() error {
	s := &n.stored
	s.History = n.State
	if err := cmp.Or(s.trimUndoes(n.contents), n.contents.Sync()); err != nil {
		return fmt.Errorf("cannot save the last good version: %w", err)
	}
	if err := n.store.Update(s.changes(), s); err != nil {
		return err
	}
	n.contents.Tidy(s.usedContents(n.contents))
	return nil
}
