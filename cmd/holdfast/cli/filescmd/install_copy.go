package filescmd

import (
	"bytes"
	"maps"
	"path/filepath"

	"github.com/holdfast-db/holdfast/feature/delivery/origin"
)

// This file maintains installState.Copy, and restores it.

// readCopy returns the files of the version that plan has written, or nil if they cannot be read.
func (n *installer) readCopy(plan filePlan) savedFiles {
	plan.names = append([]string{"."}, plan.all...)
	if !n.target.directory {
		plan.names = []string{filepath.Base(realPath(n.target.path))}
	}
	files := savedFiles{}
	if err := files.add(n.target.root(), plan, n.lastRead); err != nil {
		n.Warn(err)
		return nil
	}
	n.lastRead = files
	return files
}

// renewCopy adopts the permissions that an operator has given to the installed files.
func (n *installer) renewCopy(plan filePlan) {
	same := func(a, b savedFile) bool { return a.Mode == b.Mode && a.UID == b.UID && a.GID == b.GID }
	if files := n.readCopy(plan); files != nil && !maps.EqualFunc(files, n.stored.Copy, same) {
		n.stored.Copy = files
		n.save()
	}
}

// values returns the contents of the files that a program may read.
func (s savedFiles) values() map[string][]byte {
	values := map[string][]byte{}
	for name, file := range s {
		if file.Exists && !file.Mode.IsDir() {
			values[name] = file.Contents
		}
	}
	return values
}

func (s savedFiles) sameValues(other savedFiles) bool {
	return maps.EqualFunc(s.values(), other.values(), bytes.Equal)
}

// populated is like followTarget.populated.
func (s savedFiles) populated() bool {
	for _, value := range s.values() {
		if len(value) > 0 {
			return true
		}
	}
	return false
}

// recreated returns a copy of s whose directories get their saved permissions even if they exist.
func (s savedFiles) recreated() savedFiles {
	files := savedFiles{}
	for name, file := range s {
		file.Recreated = true
		files[name] = file
	}
	return files
}

// undoOfUntested returns the entries that undo the changes that dir has had since the whole copy s was made.
// It counts an additional file as a change only if a pull has written it, and plan has a key for it. See add for last.
func (s savedFiles) undoOfUntested(dir string, plan filePlan, last savedFiles) savedFiles {
	if len(s) == 0 {
		return nil
	}
	undo := savedFiles{}
	for _, name := range plan.all {
		if !s[name].Exists && origin.KeyNoteAt(filepath.Join(dir, name)).Name != "" {
			undo[name] = savedFile{}
		}
	}
	for name, good := range s {
		if !good.Exists {
			continue
		}
		now := last[name]
		if now.read(filepath.Join(dir, name)) != nil || !now.Exists || now.Mode.Type() != good.Mode.Type() || !bytes.Equal(now.Contents, good.Contents) {
			undo[name] = good
		}
	}
	if good, saved := s["."]; saved && len(undo) > 0 { // The origin must describe the restored files.
		undo["."] = good
	}
	return undo
}

// undoOf returns the files that restore the whole copy s after plan has been carried out, or nil if s is empty.
func (s savedFiles) undoOf(plan filePlan) savedFiles {
	if len(s) == 0 {
		return nil
	}
	created := savedFiles{}
	for _, name := range plan.all {
		created[filepath.Clean(name)] = savedFile{}
	}
	return created.overlaid(s)
}
