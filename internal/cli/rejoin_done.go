package cli

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/agent"
	"github.com/holdfast-db/holdfast/internal/util/atomicfile"
	"github.com/holdfast-db/holdfast/store"
	"github.com/holdfast-db/holdfast/store/datadir"
)

// findOwnRejoin returns the report for a learner that has already set aside the changes that the last of the
// promotions lost, and copies its file to out if that is set. Scripts for earlier releases run rejoin on such a
// learner. The report is empty if dir has no such file.
func findOwnRejoin(dir, out string, forks []command.Fork) (rejoinReport, error) {
	fork := slices.MaxFunc(forks, func(a, b command.Fork) int { return cmp.Compare(a.Epoch, b.Epoch) })
	for _, name := range slices.Backward(agent.LostChangeFiles(dir)) {
		r := rejoinReport{Home: fork.Site, Epoch: fork.Epoch, File: filepath.Join(dir, name), byItself: true}
		data, err := os.ReadFile(r.File)
		if err != nil {
			return r, err
		}
		keys := map[string]bool{}
		for line := range bytes.Lines(data) {
			var c store.AsideChange
			if err := json.Unmarshal(line, &c); err != nil {
				return r, fmt.Errorf("read %s: %w", r.File, err)
			}
			if c.Incomplete && c.Compacted == 0 {
				return r, fmt.Errorf("only the intact changes could be saved in %s: %w", r.File, command.ErrDamaged)
			}
			if r.Common, r.Compacted = c.After, c.Compacted; c.Op == store.AsideNoChange {
				continue
			}
			keys[c.Key] = true
			r.Changes++
			r.First, r.Last = cmp.Or(min(r.First, c.Revision), c.Revision), max(r.Last, c.Revision)
		}
		if r.Revision = max(r.Last, r.Compacted); r.Revision <= fork.Committed || r.Common > fork.Revision {
			continue // the file is from another recovery
		}
		r.Keys = uint64(len(keys))
		if out == "" {
			return r, nil
		}
		if r.File, err = unreplicatedFile(dir, out, fork); err != nil {
			return r, err
		}
		if _, err := os.Lstat(r.File); err == nil {
			return r, fmt.Errorf("%s already exists", r.File)
		}
		return r, atomicfile.Write(r.File, r.File+".part", data, datadir.FileMode)
	}
	return rejoinReport{}, nil
}
