package agent

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/holdfast-db/holdfast/store"
	"github.com/holdfast-db/holdfast/store/datadir"
	"github.com/holdfast-db/holdfast/store/subset"
)

// setLossAside implements edge.Config.SetAside. The file is named after the replica's head, so that
// repeated attempts to synchronize write it only once.
func (r *nodeRun) setLossAside(head subset.Head, l *subset.Loss) error {
	name := fmt.Sprintf("%sof-another-past-%s-%d.jsonl", datadir.AsidePrefix, time.Unix(0, head.Wall).UTC().Format("20060102T150405Z"), head.Revision)
	out := filepath.Join(r.cfg.DataDir, name)
	if _, err := os.Lstat(out); err == nil {
		return nil
	}
	aside, err := store.SetLossAside(l, out)
	if err == nil && aside.Changes > 0 {
		r.log.Warn("saved changes that the cluster does not have to a file", "keys", aside.Keys, "file", out)
	}
	return err
}

// setAsideProblem names an edge's newest set-aside file, or returns "" if there is none. The file may be the
// only copy of acknowledged writes, so it outlasts the withdrawal of a prefix, and an operator must remove it.
func setAsideProblem(dir string) string {
	names, _ := fs.Glob(os.DirFS(dir), datadir.AsidePrefix+"*.jsonl") // the pattern is valid
	if len(names) == 0 {
		return ""
	}
	return names[len(names)-1] + " has changes that the cluster lost, even under prefixes withdrawn since; run holdfast journal recover on it, then delete it"
}

// eraseSetAside deletes the set-aside files of an edge that has been removed, and may keep no keys.
func eraseSetAside(dir string) error {
	names, err := fs.Glob(os.DirFS(dir), datadir.AsidePrefix+"*")
	for _, name := range names {
		err = errors.Join(err, os.Remove(filepath.Join(dir, name)))
	}
	return err
}
