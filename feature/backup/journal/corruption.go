package journal

import (
	"context"
	"errors"
	"io/fs"
	"maps"
	"slices"

	"github.com/holdfast-db/holdfast/command"
)

// fileState is a writer's knowledge of a base or segment.
type fileState struct {
	size int64
	// A suspect file must be verified. An unusable file is corrupt, and the writer has tried to quarantine it.
	suspect, unusable bool
}

// suspect makes the writer verify a file before it confirms another write.
func (w *Writer) suspect(name string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if f, ok := parseName(Object{Name: name}); ok && f.hasChanges() && !w.states[name].unusable {
		w.states[name] = fileState{suspect: true}
		w.mustReload.Store(true)
	}
}

// NoteReadError makes the writer replace the corrupt file, if any, that has caused a Reader's error.
func (w *Writer) NoteReadError(err error) {
	if bad, ok := errors.AsType[*fileError](err); ok {
		_ = w.noteRead(&bad.file, err)
	}
}

// noteRead returns err, the result of reading f, and suspects f if err reports corruption.
func (w *Writer) noteRead(f *File, err error) error {
	if errors.Is(err, command.ErrJournal) {
		w.suspect(f.Name)
	}
	return err
}

// noteWritten records a new file, which may have the name of the corrupt file that it replaces.
func (w *Writer) noteWritten(f File) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.states[f.Name] = fileState{size: f.Size}
	w.corrupt = slices.DeleteFunc(slices.Clone(w.corrupt), func(name string) bool { return name == f.Name })
}

// excludeCorrupt removes the corrupt files from v, so that the writer treats them as missing. It reads
// only the files that are suspect or empty, or whose size has changed.
func (w *Writer) excludeCorrupt(ctx context.Context, v *locationState) error {
	var excluded []Object
	reported, listed := w.knownCorrupt(v), map[string]bool{}
	for _, f := range v.files {
		listed[f.Name] = true
		if !f.hasChanges() {
			continue
		}
		w.mu.Lock()
		state, known := w.states[f.Name]
		if !known || state.size != f.Size {
			state = fileState{size: f.Size, suspect: known || f.Size == 0 || slices.Contains(reported, f.Name)}
		}
		w.states[f.Name] = fileState{size: f.Size, unusable: state.unusable}
		w.mu.Unlock()
		if state.unusable || (state.suspect && !w.verifySuspect(ctx, v.Catalog, f)) {
			excluded = append(excluded, f.Object)
		}
	}
	w.mu.Lock()
	maps.DeleteFunc(w.states, func(name string, _ fileState) bool {
		if listed[name] || len(v.files) == 0 {
			return !listed[name]
		}
		f, _ := parseName(Object{Name: name}) // it may be newer than the listing
		return f.compareEnd(&v.files[len(v.files)-1]) <= 0
	})
	w.mu.Unlock()
	if len(excluded) > 0 {
		v.Catalog = catalogOf(slices.DeleteFunc(v.objects(), func(o Object) bool { return slices.Contains(excluded, o) }))
		v.others = append(v.others, excluded...)
	}
	return ctx.Err()
}

// verifySuspect reports whether f is intact. It quarantines a corrupt file, which its replacement could
// otherwise overwrite. A file that cannot be read stays in place, and remains suspect.
func (w *Writer) verifySuspect(ctx context.Context, c *Catalog, f File) bool {
	err := f.verifyChecksum(ctx, w.cfg.Store)
	if err == nil {
		return true
	}
	corrupt := errors.Is(err, command.ErrJournal)
	if corrupt {
		w.mustReload.Store(true)
		w.cfg.Log.Error("quarantining a corrupt file of the backup or journal; check the storage", "error", err)
		if err := c.quarantine(ctx, w.cfg.Store, f.Object); err != nil && ctx.Err() == nil && !errors.Is(err, fs.ErrNotExist) {
			w.cfg.Log.Warn("cannot quarantine the corrupt file", "error", err)
		}
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	settled := corrupt && ctx.Err() == nil
	w.states[f.Name] = fileState{size: f.Size, suspect: !settled, unusable: settled}
	w.checked = true
	if corrupt && !slices.Contains(w.corrupt, f.Name) {
		w.corrupt = append(slices.Clone(w.corrupt), f.Name)
	}
	return false
}
