package agent

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/recovery/lossreport"
	"github.com/holdfast-db/holdfast/internal/util/atomicfile"
	"github.com/holdfast-db/holdfast/store"
	"github.com/holdfast-db/holdfast/store/datadir"
	"github.com/holdfast-db/holdfast/store/edgedb"
	"github.com/holdfast-db/holdfast/store/setaside"
)

const (
	// lostPrefix starts the names of the files that a node sets aside by itself, unlike those of a rejoin.
	lostPrefix = datadir.AsidePrefix + "of-another-past-"
	// changesSuffix ends the name of a file of changes.
	changesSuffix = ".jsonl"
)

// asideName returns the name of a set-aside file, without its suffix.
func asideName(at time.Time) string { return lostPrefix + at.UTC().Format("20060102T150405Z") }

// describeAside names a set-aside file for people, with a pattern that a shell expands.
func describeAside(name string) string {
	return "the file " + strings.Replace(name, lostPrefix, datadir.AsidePrefix+"*-", 1)
}

// asideNames lists the complete files that a node has set aside by itself.
func asideNames(dir string) []string {
	kept, _ := fs.Glob(os.DirFS(dir), lostPrefix+"*"+datadir.KeptSuffix) // the pattern is valid
	return append(LostChangeFiles(dir), kept...)
}

// LostChangeFiles lists the files of changes that a node has set aside by itself, oldest first.
func LostChangeFiles(dir string) []string {
	names, _ := fs.Glob(os.DirFS(dir), lostPrefix+"*"+changesSuffix) // the pattern is valid
	return names
}

// setAside writes the state's changes after the revision common to a file in the data directory, unless
// there is such a file already. If some changes are corrupt, it also keeps the state file.
// It first calls report with the locks among the changes, and with the ACL mode. With untilHeard, it fails if
// that must be repeated.
func (s *startup) setAside(ctx context.Context, state *store.State, common uint64, untilHeard bool, report func(context.Context, command.Witness) error) error {
	if err := lossreport.ReportLoss(ctx, state.View, s.cfg.Node, common, report); command.IsUnheard(err) && untilHeard {
		return err
	} else if err != nil {
		s.log.Warn(command.UnreportedLocks, "error", err)
	}
	dir, name := s.cfg.DataDir, asideName(time.Now())+changesSuffix
	aside, err := state.SetAside(ctx, common, filepath.Join(dir, name))
	if err != nil {
		return err
	}
	if duplicate := findDuplicate(dir, name); duplicate != "" && os.Remove(filepath.Join(dir, name)) == nil {
		name = duplicate
	} else if aside.Changes > 0 {
		s.log.Warn("saved changes that the cluster does not have to a file",
			"changes", aside.Changes, "keys", aside.Keys, "behind-revision", common, "file", filepath.Join(dir, name))
	}
	if aside.Compacted > 0 {
		s.log.Warn("deletes that the cluster does not have may be missing from the file, because their history was compacted",
			"behind-revision", common, "compacted", aside.Compacted, "file", filepath.Join(dir, name))
	}
	if aside.Incomplete {
		s.log.Error("some changes that the cluster does not have cannot be saved, because the state file is corrupt", "behind-revision", common)
		logKept(s.log, state.KeepFile(strings.TrimSuffix(name, changesSuffix)+datadir.KeptSuffix))
	}
	return nil
}

// findDuplicate returns the name of another set-aside file with the same contents, or "".
func findDuplicate(dir, name string) string {
	own := hashFile(filepath.Join(dir, name))
	for _, other := range asideNames(dir) {
		if own != "" && other != name && strings.HasSuffix(other, changesSuffix) && hashFile(filepath.Join(dir, other)) == own {
			return other
		}
	}
	return ""
}

// hashFile returns the hash of a file, or "" if it cannot be read.
func hashFile(path string) string {
	f, err := os.Open(path)
	if err != nil {
		return ""
	}
	defer f.Close()
	h := sha256.New()
	if _, err := io.Copy(h, f); err != nil {
		return ""
	}
	return string(h.Sum(nil))
}

// keepState calls keepReplica for a member.
func (s *startup) keepState() { keepReplica(s.log, filepath.Join(s.cfg.DataDir, datadir.StateFile)) }

// keepReplica preserves the file of a corrupt replica, which is no longer written to.
func keepReplica(log hclog.Logger, path string) {
	if info, err := os.Stat(path); errors.Is(err, fs.ErrNotExist) || (err == nil && info.Size() == 0) {
		return
	}
	logKept(log, datadir.KeepReplica(path, asideName(time.Now())+datadir.KeptSuffix, false))
}

// logKept logs the result of datadir.KeepReplica. A failure does not hold up the recovery, because a
// corrupt file may never become readable.
func logKept(log hclog.Logger, err error) {
	if err != nil {
		log.Error("cannot keep the corrupt replica, which may have changes that the cluster does not have; replacing it anyway", "error", err)
		return
	}
	log.Warn("kept the corrupt replica as a set-aside file, because it may have changes that the cluster does not have")
}

// setLossAside implements edge.Config.SetAside. The file is named after the replica's head, so that
// repeated attempts to synchronize write it only once.
func (r *nodeRun) setLossAside(head edgedb.Head, l *edgedb.Loss) error {
	name := fmt.Sprint(asideName(time.Unix(0, head.Wall)), "-", head.Revision, changesSuffix)
	out := filepath.Join(r.cfg.DataDir, name)
	if _, err := os.Lstat(out); err == nil {
		return nil
	}
	aside, err := l.SetAside(out)
	if err == nil && aside.HasFile() {
		r.log.Warn("saved changes that the cluster does not have to a file", "keys", aside.Keys, "file", out)
		r.dirFaults.add(r.setAsideAtEdge(describeAside(name) + " " + command.MayHaveLostChanges)) // before the edge can report that it is in sync
	}
	return err
}

// setAsideProblem names a node's earliest unresolved set-aside file, or returns "" if there is none.
func (r *nodeRun) setAsideProblem() string {
	names := slices.DeleteFunc(asideNames(r.cfg.DataDir), func(name string) bool {
		return setaside.IsResolved(filepath.Join(r.cfg.DataDir, name))
	})
	switch len(names) {
	case 0:
		return ""
	case 1:
		return describeAside(names[0]) + " " + command.MayHaveLostChanges
	default:
		return fmt.Sprintf("%s and %d more %s", describeAside(names[0]), len(names)-1, command.MayHaveLostChanges)
	}
}

// asidePart is the size of the parts in which a set-aside file is sent. One must cross a slow link before the
// inquiry times out.
const asidePart = 32 << 10

// serveSetAside serves an operator's request for the node's set-aside files.
func (r *nodeRun) serveSetAside(req command.SetAsideRequest) (result command.SetAsideFiles, err error) {
	dir := r.cfg.DataDir
	switch path := filepath.Join(dir, req.File); {
	case req.File == "" && !req.Delete:
	case !slices.Contains(asideNames(dir), req.File):
		err = command.ErrKeyNotFound.With("%s has no set-aside file %.100q", r.cfg.Node, req.File)
	case req.Delete:
		r.log.Warn("deleting a set-aside file at an operator's request", "file", path)
		err = errors.Join(setaside.Remove(path), atomicfile.Sync(dir))
	case req.Settle:
		err = setaside.MarkResolved(path)
	default:
		result.Data, err = readPart(path, req.Offset)
	}
	for _, name := range asideNames(dir) {
		info, err := os.Stat(filepath.Join(dir, name))
		if err != nil {
			return result, err
		}
		result.Files = append(result.Files, command.SetAsideFile{Name: name, Size: uint64(info.Size()), Settled: setaside.IsResolved(filepath.Join(dir, name))})
	}
	return result, err
}

func readPart(path string, offset uint64) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return io.ReadAll(io.NewSectionReader(f, int64(min(offset, 1<<62)), asidePart))
}

// eraseSetAside deletes the set-aside files of an edge that has been removed, and may keep no keys.
func eraseSetAside(dir string) error {
	names, err := fs.Glob(os.DirFS(dir), datadir.AsidePrefix+"*")
	for _, name := range names {
		err = errors.Join(err, os.Remove(filepath.Join(dir, name)))
	}
	return err
}
