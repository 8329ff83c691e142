package filescmd

import (
	"maps"
	"path/filepath"

	"github.com/holdfast-db/holdfast/feature/delivery/origin"
)

// This file maintains installState.Copy, and restores it. It touches only the names in the scope of a plan.

// copyInScope returns the part of the copy that plan has looked at.
func (n *installer) copyInScope(plan filePlan) savedFiles {
	if plan.whole {
		return n.stored.Copy.Entries
	}
	files := savedFiles{}
	for _, name := range append([]string{"."}, plan.scope...) {
		for at := name; ; at = filepath.Dir(at) {
			if file, saved := n.stored.Copy.Entries[at]; saved {
				files[at] = file
			}
			if at == "." {
				break
			}
		}
	}
	return files
}

// readCopy returns the files in the scope of plan as it has written them, or nil if they cannot be read.
func (n *installer) readCopy(plan filePlan) savedFiles {
	files := savedFiles{}
	if err := n.addFiles(files, plan.wanted); err != nil {
		n.Warn(err)
		return nil
	}
	return files
}

// setCopy replaces a result of copyInScope with one of readCopy.
func (n *installer) setCopy(last, files savedFiles, plan filePlan) {
	saved := &n.stored.Copy
	if files == nil {
		last = saved.Entries
	}
	for name := range last {
		_, remains := files[name]
		if files == nil || (!remains && !plan.wants(name)) {
			saved.Delete(name)
		}
	}
	for name, file := range files {
		if old, ok := saved.Entries[name]; ok && old.equal(file) {
			saved.Entries[name] = file // Only the stamp may be new.
		} else {
			saved.Set(name, file)
		}
	}
}

// renewCopy adopts the permissions that an operator has given to the installed files.
func (n *installer) renewCopy(plan filePlan) {
	if !plan.whole {
		return
	}
	files, last := n.readCopy(plan), n.copyInScope(plan)
	same := func(a, b savedFile) bool { return a.Mode == b.Mode && a.UID == b.UID && a.GID == b.GID }
	if files == nil {
		return
	}
	if maps.EqualFunc(files, last, same) {
		maps.DeleteFunc(files, func(name string, file savedFile) bool { return !file.equal(last[name]) })
		maps.Copy(last, files) // The stamps spare the next read.
		return
	}
	n.setCopy(last, files, plan)
	n.save()
}

// hasValue reports whether f is something that a program may read.
func (f savedFile) hasValue() bool { return f.Exists && !f.Mode.IsDir() }

// includesValues reports whether s has all values of other.
func (s savedFiles) includesValues(other savedFiles) bool {
	for name, file := range other {
		if file.hasValue() && s[name].Sum != file.Sum {
			return false
		}
	}
	return true
}

// populated is like followTarget.populated.
func (s savedFiles) populated() bool {
	for _, file := range s {
		if file.hasValue() && file.Size > 0 {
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

// undoOfUntested returns the entries that undo the changes that the target has had since the copy was made.
// It counts an additional file as a change only if a pull has written it, and plan has a key for it.
func (n *installer) undoOfUntested(plan filePlan) savedFiles {
	dir, last := n.target.root(), n.copyInScope(plan)
	if len(last) == 0 {
		return nil
	}
	undo := savedFiles{}
	for _, name := range plan.wanted {
		if !last[name].Exists && origin.KeyNoteAt(filepath.Join(dir, name)).Name != "" {
			undo[name] = savedFile{}
		}
	}
	for name, good := range last {
		now := good
		if good.Exists && (now.read(filepath.Join(dir, name), nil) != nil || !now.sameValue(good)) {
			undo[name] = good
		}
	}
	if good, saved := last["."]; saved && len(undo) > 0 { // The origin must describe the restored files.
		undo["."] = good
	}
	return undo
}

// undoOf returns the files that restore s, a part of the copy, after plan has been carried out, or nil if s is empty.
func (s savedFiles) undoOf(plan filePlan) savedFiles {
	if len(s) == 0 {
		return nil
	}
	created := savedFiles{}
	for _, name := range plan.wanted {
		created[name] = savedFile{}
	}
	return created.overlaid(s)
}
