package filescmd

import (
	"bytes"
	"crypto/sha256"
	"encoding/gob"
	"iter"
	"maps"
	"slices"

	"github.com/holdfast-db/holdfast/feature/delivery/localstate"
	"github.com/holdfast-db/holdfast/feature/delivery/loop"
)

// versionsFile is the name of the file that holds an installState.
const versionsFile = "versions"

// maxUndoes is the number of layers above which an installState merges those that belong to no version.
const maxUndoes = 32

// installState is saved before each step, so that a command that was killed can continue without the cluster.
type installState struct {
	// History is the loop's state as of the last save. The field Saved of each version is a key of Undoes, or 0 if no
	// later version has replaced it.
	History loop.State[int]
	// Undoes holds a numbered layer for each update, with the files that the update has replaced. To restore a version,
	// the layers are applied from the newest down to that version's own.
	Undoes map[int]undoLayer
	// Undo holds the files that undo an unfinished write.
	Undo savedFiles
	// Copy is a whole copy of the current version, in case the target is emptied or another command replaces it.
	Copy localstate.Map[savedFile]
	// Reports is set once a command without --rev has used the target.
	Reports bool
	// Checks, Reloads and Monitors are set if the last command had --check, --reload and --health.
	Checks, Reloads, Monitors bool
	// LastUndo is the highest number that a layer has had.
	LastUndo int
}

// undoLayer identifies encoded savedFiles among the contents. Only a rollback needs them, so they take no memory.
type undoLayer struct {
	Sum  localstate.Sum
	Size int
}

func (l undoLayer) load(contents *localstate.Contents) (files savedFiles, _ error) {
	data, err := contents.Get(l.Sum)
	if err != nil {
		return nil, err
	}
	return files, gob.NewDecoder(bytes.NewReader(data)).Decode(&files)
}

// changes returns the update for Update since the last call.
func (s *installState) changes() installState {
	u := *s
	u.Copy = s.Copy.Changes()
	return u
}

// Update implements localstate.Updatable.
func (s *installState) Update(decode func(any) error) error {
	var u installState
	if err := decode(&u); err != nil {
		return err
	}
	u.Copy = s.Copy.With(u.Copy)
	*s = u
	return nil
}

// setUndo stores a layer.
func (s *installState) setUndo(number int, files savedFiles, contents *localstate.Contents) error {
	var data bytes.Buffer
	if err := gob.NewEncoder(&data).Encode(files); err != nil {
		return err
	}
	layer := undoLayer{sha256.Sum256(data.Bytes()), data.Len()}
	if err := contents.Put(layer.Sum, data.Bytes()); err != nil {
		return err
	}
	if s.Undoes == nil {
		s.Undoes = map[int]undoLayer{}
	}
	s.Undoes[number], s.LastUndo = layer, max(s.LastUndo, number)
	return nil
}

// loadUndoes returns the files of the layers from the number first up to end, which is excluded.
func (s *installState) loadUndoes(first, end int, contents *localstate.Contents) (savedFiles, error) {
	files := savedFiles{}
	for _, number := range slices.Backward(slices.Sorted(maps.Keys(s.Undoes))) {
		if first <= number && number < end {
			layer, err := s.Undoes[number].load(contents)
			if err != nil {
				return nil, err
			}
			maps.Copy(files, layer)
		}
	}
	return files, nil
}

func (s *installState) dropUndoes(first, end int) {
	maps.DeleteFunc(s.Undoes, func(number int, _ undoLayer) bool { return first <= number && number < end })
}

// trimUndoes drops the layers that no version of History needs. If many remain, it leaves one for each version.
func (s *installState) trimUndoes(contents *localstate.Contents) error {
	var starts []int
	for _, v := range append(slices.Clip(s.History.Earlier), s.History.Current) {
		if v.Saved != 0 {
			starts = append(starts, v.Saved)
		}
	}
	starts = append(slices.Compact(starts), s.LastUndo+1)
	s.dropUndoes(0, starts[0])
	if len(s.Undoes) <= maxUndoes {
		return nil
	}
	for i, end := range starts[1:] {
		files, err := s.loadUndoes(starts[i], end, contents)
		if err == nil {
			err = s.setUndo(starts[i], files, contents)
		}
		if err != nil {
			return err
		}
		s.dropUndoes(starts[i]+1, end)
	}
	return nil
}

// usedContents yields the hash and the size of all contents that s needs.
func (s *installState) usedContents(contents *localstate.Contents) iter.Seq2[localstate.Sum, int] {
	return func(yield func(localstate.Sum, int) bool) {
		yieldAll := func(files savedFiles) bool {
			for _, file := range files {
				if file.isOutside() && !yield(file.Sum, file.Size) {
					return false
				}
			}
			return true
		}
		for _, layer := range s.Undoes {
			files, _ := layer.load(contents) // A rollback reports the error.
			if !yield(layer.Sum, layer.Size) || !yieldAll(files) {
				return
			}
		}
		_ = yieldAll(s.Undo) && yieldAll(s.Copy.Entries)
	}
}
