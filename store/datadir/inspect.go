package datadir

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store/boltfile"
	"github.com/holdfast-db/holdfast/store/disk"
	"github.com/holdfast-db/holdfast/store/internal/pages"
	"github.com/holdfast-db/holdfast/store/raftlog"
)

// The remedies for an incomplete directory, and for a corrupt identity.
const (
	copyRemedy = "copy the whole directory again from the stopped node, or start with an empty --data-dir so that the node joins as a new member" +
		command.KeepDataDir
	identityRemedy = "restore the file from a copy, or start with an empty --data-dir so that the node joins as a new member" + command.KeepDataDir
)

// Inspect examines a data directory without creating, changing or locking anything. ok is false if
// the directory is missing or empty and can be created.
//
// Inspect returns an *Error if:
//
//   - the path is not a directory, or the directory holds unrelated files;
//   - the directory is not writable, unless it belongs to an edge, which can still serve its data;
//   - a newer release wrote the directory, or a restore into it has not finished;
//   - the identity is corrupt; or
//   - the directory is incomplete, because the identity or another required file is missing, a file
//     belongs to another node, or a file is shorter than its header says.
//
// An empty path gives a plain error. The caller must check that the name and the site are the
// expected ones.
func Inspect(path string) (id Identity, ok bool, err error) {
	// Retry, because another process may be using the directory and a file can look invalid while
	// it is being written. A real problem shows up every time.
	for range 3 {
		if id, ok, err = inspectOnce(path); err == nil {
			break
		}
	}
	return id, ok, err
}

func inspectOnce(path string) (Identity, bool, error) {
	fail := func(err error, remedy, cause string, args ...any) (Identity, bool, error) {
		return Identity{}, false, &Error{Path: path, Cause: fmt.Sprintf(cause, args...), Remedy: remedy, Err: err}
	}
	if path == "" {
		return Identity{}, false, errors.New("no data directory given; set one with --data-dir")
	}
	fi, err := os.Stat(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return Identity{}, false, creatable(path)
	case errors.Is(err, unix.ENOTDIR):
		return fail(nil, "choose another --data-dir", "has a parent that is not a directory")
	case err != nil:
		return fail(err, "check its permissions", "cannot be accessed")
	case !fi.IsDir():
		return fail(nil, "choose another --data-dir", "is not a directory")
	}
	if err := mayWrite(path); err != nil && !isEdge(path) {
		return fail(err, addOtherDirRemedy(path, "give this user write permission"), "is not writable")
	}
	entries, err := os.ReadDir(path)
	if err != nil {
		return fail(err, addOtherDirRemedy(path, "give this user read permission"), "cannot be read")
	}
	if slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return e.Name() == RestoringFile }) {
		return Identity{}, false, unfinishedRestore(path)
	}

	if !slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return e.Name() == IdentityFile }) && !isEdge(path) {
		var ours, others []string
		used := slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return e.Name() == LockFile && e.Type().IsRegular() })
		for _, e := range entries {
			switch name := e.Name(); name {
			case StateFile, MarkerFile, raftlog.StableFile, raftlog.WALDir, raftlog.BoltFile, IncomingDir, DeltaFile, ScratchDir:
				ours = append(ours, name)
			case LockFile, IdentityTmpFile, disk.BallastName, disk.BallastName + ".new", disk.ProbeName,
				UnsyncedFile, StateFile + pages.ChecksumSuffix, StateSpareFile, StateSpareFile + ".new", "lost+found":
				// These are left by an interrupted first start, or by the file system.
			default:
				if !strings.HasPrefix(name, ".") && !strings.HasPrefix(name, AsidePrefix) && (!used || isNodeData(name)) {
					others = append(others, name)
				}
			}
		}
		switch {
		case len(ours) > 0:
			return fail(nil, copyRemedy, "contains %s but no %s, so it is an incomplete copy", strings.Join(ours, ", "), IdentityFile)
		case len(others) > 0:
			return fail(nil, "choose an empty or new --data-dir", "is not empty and does not belong to Holdfast: it contains %s", shortList(others))
		}
		return Identity{}, false, nil
	}

	id, err := ReadIdentity(path)
	switch {
	case errors.Is(err, fs.ErrPermission), disk.Remedy(err) != "":
		return fail(err, "give this user read permission", "has an %s that cannot be read", IdentityFile)
	case err != nil:
		return fail(err, identityRemedy, "has a corrupt %s", IdentityFile)
	case id.Format > ACLFormat:
		return fail(nil, "run the newer release instead",
			"was written by a newer release: it has format %d, and this version supports up to format %d", id.Format, ACLFormat)
	}
	if id.Emptied {
		return fail(nil, "run holdfast rejoin again to complete it", "was only partly reset, because a rejoin was interrupted")
	}
	if part, err := missingPart(path, id); errors.Is(err, fs.ErrPermission) {
		return fail(err, chownRemedy(path), "has a %s that this user cannot access", part)
	} else if remedy := disk.Remedy(err); remedy != "" {
		return fail(err, remedy, "has a %s that cannot be read", part)
	} else if err != nil {
		return fail(nil, copyRemedy, "is incomplete: %s %s", part, DescribeError(err))
	}
	return id, true, nil
}

// isEdge reports whether the directory at path belongs to an edge.
func isEdge(path string) bool {
	id, err := ReadIdentity(path)
	return err == nil && id.Edge
}

// addOtherDirRemedy extends remedy with the advice to choose another directory, unless path may
// hold a node's data. In another directory that node would start as a new node, and might even
// start a new cluster.
func addOtherDirRemedy(path, remedy string) string {
	if _, err := os.Lstat(filepath.Join(path, IdentityFile)); !errors.Is(err, fs.ErrNotExist) {
		return remedy
	}
	return remedy + ", or choose another --data-dir"
}

// chownRemedy returns the remedy for files that belong to another user, as happens after a start as
// root.
func chownRemedy(path string) string {
	return fmt.Sprintf("make this user the owner of the files: chown -R %d:%d %s", os.Getuid(), os.Getgid(), path)
}

// missingPart returns the name of the first required file that is missing, truncated or
// inaccessible, and an error that describes the problem. The error is nil if the directory is
// complete.
func missingPart(path string, id Identity) (part string, err error) {
	if id.HasState {
		if err := boltfile.Check(filepath.Join(path, StateFile)); err != nil {
			return StateFile, err
		}
	}
	if id.HasMarker {
		fi, err := os.Stat(filepath.Join(path, MarkerFile))
		if err == nil && fi.Size() == 0 {
			err = errors.New("is empty")
		}
		if err != nil {
			return MarkerFile, err
		}
	}
	if id.LogStore == "" {
		return "", nil
	}
	if err := raftlog.InspectStable(path, id.ID); err != nil {
		return raftlog.StableFile, err
	}
	switch id.LogStore {
	case raftlog.WAL, raftlog.Bolt:
		return raftlog.PathOf(id.LogStore), raftlog.Inspect(path, id.LogStore)
	}
	return "its log store", fmt.Errorf("%q is unknown", id.LogStore)
}

// DescribeError returns a short phrase for err that can follow a file name in a message.
func DescribeError(err error) string {
	if errors.Is(err, fs.ErrNotExist) {
		return "is missing"
	}
	return disk.PlainCause(err)
}

// creatable returns nil if the missing directory at path can be created, which requires that its
// nearest existing parent is a writable directory.
func creatable(path string) error {
	abs, err := filepath.Abs(path)
	if err != nil {
		return &Error{Path: path, Cause: "cannot be located", Remedy: "give --data-dir as an absolute path", Err: err}
	}
	for p := filepath.Dir(abs); ; p = filepath.Dir(p) {
		fi, err := os.Stat(p)
		switch {
		case errors.Is(err, fs.ErrNotExist) && p != filepath.Dir(p):
			continue
		case errors.Is(err, unix.ENOTDIR), err == nil && !fi.IsDir():
			return &Error{Path: path, Cause: "has a parent that is not a directory", Remedy: "choose another --data-dir"}
		case err == nil:
			err = mayWrite(p)
		}
		if err != nil {
			return &Error{Path: path, Cause: fmt.Sprintf("cannot be created in %s", p),
				Remedy: "create it for this user, or choose another --data-dir", Err: err}
		}
		return nil
	}
}

// mayWrite returns nil if this process may create files in the directory. It does not create one.
func mayWrite(path string) error {
	return unix.Faccessat(unix.AT_FDCWD, path, unix.R_OK|unix.W_OK|unix.X_OK, unix.AT_EACCESS)
}

func shortList(names []string) string {
	const most = 3
	if len(names) > most {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:most], ", "), len(names)-most)
	}
	return strings.Join(names, ", ")
}

// List returns the names of the entries in a data directory. It fails if dir holds no data of a
// node.
func List(dir string) ([]string, error) {
	entries, err := os.ReadDir(dir)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil, &Error{Path: dir, Cause: "does not exist", Remedy: "specify a node's data directory"}
	case err != nil:
		return nil, &Error{Path: dir, Cause: "cannot be read", Remedy: "specify a node's data directory, and run as a user who can read it", Err: err}
	}
	var names []string
	ours := false
	for _, e := range entries {
		names = append(names, e.Name())
		switch e.Name() {
		case RestoringFile:
			return nil, unfinishedRestore(dir)
		case IdentityFile, StateFile, MarkerFile, raftlog.StableFile, raftlog.WALDir, raftlog.BoltFile:
			ours = true
		}
	}
	if !ours {
		return nil, &Error{Path: dir, Cause: "contains no Holdfast data", Remedy: "specify a node's data directory"}
	}
	return names, nil
}
