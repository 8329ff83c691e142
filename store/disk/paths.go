package disk

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
)

// ErrMoved reports that the data directory was removed, renamed or hidden by a mount while its
// files were open. Later writes go to files that are unreachable under their paths, and would be
// lost when the process exits.
var ErrMoved = errors.New("it was removed, renamed or hidden by a mount")

// watchedPaths records the files and directories in use under a data directory, so that Disk can
// detect when a path no longer refers to the same file.
type watchedPaths struct {
	mu sync.Mutex
	// byPath holds the files that each path may refer to. There are two while one file is replacing
	// another. It is guarded by mu.
	byPath map[string][]os.FileInfo
}

// WatchPath watches a path until UnwatchPath is called. If the path stops referring to its current
// file, the disk fails with ErrMoved. After a second call for the same path, both the previous and
// the new file are accepted.
func (d *Disk) WatchPath(path string) { d.WatchPathAs(path, path) }

// WatchPathAs is like WatchPath, for a file that is about to be renamed to path. The second
// argument is the file's current path.
func (d *Disk) WatchPathAs(path, now string) {
	if d == nil {
		return
	}
	fi, err := os.Stat(now)
	if err != nil {
		return // the code that uses the file will report the error
	}
	d.paths.mu.Lock()
	defer d.paths.mu.Unlock()
	if d.paths.byPath == nil {
		d.paths.byPath = map[string][]os.FileInfo{}
	}
	was := d.paths.byPath[path]
	d.paths.byPath[path] = append(was[max(len(was)-1, 0):len(was):len(was)], fi)
}

// UnwatchPath stops watching path and everything under it. It must be called before the path is
// removed.
func (d *Disk) UnwatchPath(path string) {
	if d == nil {
		return
	}
	d.paths.mu.Lock()
	defer d.paths.mu.Unlock()
	maps.DeleteFunc(d.paths.byPath, func(name string, _ []os.FileInfo) bool {
		return name == path || strings.HasPrefix(name, path+string(filepath.Separator))
	})
}

// pathsMoved returns an error if two consecutive calls find that the same watched path no longer
// refers to its file. The caller holds ballastMu.
func (d *Disk) pathsMoved() error {
	path, err := d.displaced(d.missed)
	again := path == d.missed
	d.missed = path
	if err == nil || !again {
		return nil
	}
	return fmt.Errorf("%s is no longer the file or directory that this node opened: %w", path, err)
}

// displaced returns a watched path that no longer refers to its file, and the reason. If there are
// several, it chooses the path passed as prefer if that is one of them.
func (d *Disk) displaced(prefer string) (path string, why error) {
	d.paths.mu.Lock()
	held := maps.Clone(d.paths.byPath)
	d.paths.mu.Unlock()
	for name, is := range held {
		fi, err := os.Stat(name)
		if errors.Is(err, fs.ErrPermission) || (err == nil && slices.ContainsFunc(is, func(h os.FileInfo) bool { return os.SameFile(fi, h) })) {
			continue
		}
		if err == nil || errors.Is(err, fs.ErrNotExist) {
			err = ErrMoved
		}
		path, why = name, err
		if name == prefer {
			break
		}
	}
	return path, why
}
