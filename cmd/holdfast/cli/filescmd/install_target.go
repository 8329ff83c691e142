package filescmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/holdfast-db/holdfast/feature/delivery/loop"
)

// This file implements loop.Target for files.

type fileEvent = loop.Event[savedFiles]

func (n *installer) stagingDir() string { return filepath.Join(n.store.Dir, "staged") }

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
	if err := undo.add(n.target.root(), n.plan, nil); err != nil {
		return err
	}
	if len(undo) > 0 && n.isNew() && n.target.populated() {
		undo = undo.overlaid(n.stored.Copy.undoOfUntested(n.target.root(), n.plan, n.lastRead))
	}
	n.stored.Undo = undo
	return nil
}

// checkStaged runs --check on a private copy of the target as the plan would leave it.
func (n *installer) checkStaged(ctx context.Context) error {
	if !n.hooks.HasCheck() {
		return nil
	}
	if !n.target.directory { // The copy of a directory stays, so that the next version needs only its changes.
		defer func() { _ = os.RemoveAll(n.stagingDir()) }()
	}
	path, _ := filepath.Abs(n.target.path)
	staged := filepath.Join(n.stagingDir(), filepath.Base(path))
	err := os.Mkdir(n.stagingDir(), 0o700)
	if err == nil || errors.Is(err, fs.ErrExist) {
		err = n.plan.stage(staged)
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
	files, last, undo := n.readCopy(n.plan), n.stored.Copy, n.stored.Undo
	switch {
	case !n.isNew():
	case !e.Revertible && last.populated():
		undo, e.Changes, e.Revertible = undo.overlaid(last.recreated()), true, true
	case !e.Changes && !files.sameValues(last): // Another command has written the files, without reloading them.
		undo, e.Changes, e.Revertible = last.undoOf(n.plan), true, e.Revertible && len(last) > 0
	}
	if e.Revertible {
		e.Rebase = undo.overlaid
	}
	n.stored.Copy, n.stored.Undo = files, nil
	return e
}

func (n *installer) Restore() error {
	s, saved := &n.stored, n.State.Current.Saved
	s.Undo, n.State.Current.Saved = s.Undo.overlaid(saved), nil
	if s.Copy != nil {
		s.Copy = s.Copy.overlaid(saved)
	}
	var err error
	if n.Emptied() {
		s.Undo, err = s.Undo.overlaid(s.Copy.recreated()), os.MkdirAll(n.target.root(), 0o755)
		n.save() // After a kill, the target may no longer be empty.
	}
	for name, file := range s.Undo {
		if w := n.target.writer; w != nil && !file.Exists {
			w.Remember(name) // The version will be tried again.
		}
	}
	if err := cmp.Or(err, s.Undo.restore(n.target.root())); err != nil {
		return fmt.Errorf("cannot restore the last good version: %w", err)
	}
	n.target.restored(s.Undo)
	s.Undo = nil
	return nil
}

func (n *installer) Reload(ctx context.Context) error { return n.hooks.Reload(ctx) }

func (n *installer) Emptied() bool { return !n.target.populated() && n.stored.Copy.populated() }

func (n *installer) Save() error {
	if w := n.target.writer; w != nil {
		n.stored.Known, n.stored.Former = w.Known(), w.Former
	}
	n.locator.setParent(filepath.Dir(n.store.Dir)) // The target may be new.
	n.stored.Step, n.stored.History = n.State.Step, n.State
	if !n.store.Append(n.stored.since(n.onDisk)) {
		if err := n.store.Save(n.stored); err != nil {
			return err
		}
	}
	n.onDisk = n.stored.snapshot()
	return nil
}
