package keydir

import (
	"errors"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/problem"
	"github.com/holdfast-db/holdfast/internal/util/units"
)

// These limits stop a mistyped path, such as a home directory, from filling the memory.
const (
	maxFileSize  = command.MaxValue
	maxTotalSize = 256 << 20
	maxFiles     = 100_000
)

// Contents is what Read found in a directory.
type Contents struct {
	Records []command.Record // one for each file, with Key and Value set
	Folders map[string]bool  // the prefix of each directory
	Skipped []string         // the names that the filter skipped, relative to the directory
}

// Read returns the files under dir as keys that begin with prefix. It follows symbolic links that
// stay within dir. It fails if any file cannot be read, so that the file's key is never pruned.
func Read(dir, prefix string, filter Filter) (*Contents, error) {
	var records []command.Record
	size := 0
	contents, err := Walk(dir, prefix, filter, func(r command.Record) error {
		records, size = append(records, r), size+len(r.Value)
		if len(records) > maxFiles || size > maxTotalSize {
			return problem.New("check the path, or use holdfast kv import, which also reads a directory",
				"%s has more than %d files or %s", dir, maxFiles, units.Bytes(maxTotalSize))
		}
		return nil
	})
	if err == nil {
		contents.Records = records
	}
	return contents, err
}

// Walk is like Read, but passes each record to each instead of keeping it, and so reads a directory of any size.
func Walk(dir, prefix string, filter Filter, each func(command.Record) error) (*Contents, error) {
	version := volumeVersion(dir)
	r := reader{dir: dir, prefix: prefix, filter: filter, each: each, Folders: map[string]bool{}}
	var err error
	if r.top, err = filepath.Abs(filepath.Join(dir, version)); err == nil {
		r.top, err = filepath.EvalSymlinks(r.top)
	}
	if err == nil {
		r.root, err = openRoot(r.top)
	}
	if err != nil {
		return nil, directoryProblem(dir, err)
	}
	defer func() { _ = r.root.Close() }()
	if err := r.readDir("", ".", nil); err != nil {
		return nil, err
	}
	if volumeVersion(dir) != version {
		return nil, problem.New("run the command again", "the volume %s was updated while it was being read", dir)
	}
	return &r.Contents, nil
}

// volumeVersion returns the subdirectory with the current files if dir is a Kubernetes volume, such as
// a ConfigMap, and otherwise "". Kubernetes updates all files at once by switching the link "..data".
func volumeVersion(dir string) string {
	version, err := os.Readlink(filepath.Join(dir, "..data"))
	if err != nil || !strings.HasPrefix(version, "..") || !filepath.IsLocal(version) || strings.Contains(version, "/") {
		return ""
	}
	if info, err := os.Lstat(filepath.Join(dir, version)); err != nil || !info.IsDir() {
		return ""
	}
	return version
}

// openRoot is like os.OpenRoot, which would block on a named pipe if the path did not end in a slash.
func openRoot(dir string) (*os.Root, error) { return os.OpenRoot(dir + "/") }

func directoryProblem(dir string, err error) error {
	return problem.New("check the path and its permissions", "cannot use directory %s: %w", dir, cause(err))
}

// cause removes the operation and the path from a file system error.
func cause(err error) error {
	if pe, ok := errors.AsType[*fs.PathError](err); ok {
		return pe.Err
	}
	return err
}

type reader struct {
	Contents
	dir    string // as the user typed it
	top    string // absolute, and without links
	root   *os.Root
	prefix string
	filter Filter
	each   func(command.Record) error
}

// readDir reads the directory that is stored at location, and whose files get names that begin with
// folder. The two differ below a link. parents holds the locations of the directories above it.
func (r *reader) readDir(folder, location string, parents []string) error {
	if slices.Contains(parents, location) {
		return problem.New("remove the link, or skip it with --exclude",
			"the symbolic link %s leads to a directory that contains it", filepath.Join(r.dir, folder))
	}
	entries, err := listDir(r.root, location)
	if err != nil {
		return directoryProblem(filepath.Join(r.dir, folder), err)
	}

	r.Folders[r.prefix+folder] = true
	for _, e := range entries {
		name, at := folder+e.Name(), path.Join(location, e.Name())
		if r.filter.Skips(name) {
			r.Skipped = append(r.Skipped, name)
			continue
		}

		if e.Type() == fs.ModeSymlink {
			if at, err = r.resolve(name, at); err != nil {
				return err
			}
		}
		info, err := r.root.Stat(at)
		switch shown := filepath.Join(r.dir, name); {
		case err != nil:
			err = problem.File(shown, err)
		case info.IsDir():
			err = r.readDir(name+"/", at, append(parents, location))
		case !info.Mode().IsRegular():
			err = problem.New("skip it with --exclude", "%s is not a regular file", shown)
		case info.Size() > maxFileSize:
			err = problem.New("skip it with --exclude", "%s has %s, and no value can have more than %s",
				shown, units.Bytes(uint64(info.Size())), units.Bytes(maxFileSize))
		default:
			err = r.readFile(name, at)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// resolve returns the location of a link's target. A link in a repository must not be able to publish
// other files of the host that deploys it.
func (r *reader) resolve(name, location string) (string, error) {
	const remedy = "replace the link with a copy, or skip it with --exclude"
	target, err := filepath.EvalSymlinks(filepath.Join(r.top, location))
	if err != nil {
		return "", problem.New(remedy, "cannot follow the symbolic link %s: %w", filepath.Join(r.dir, name), cause(err))
	}
	switch inside, err := filepath.Rel(r.top, target); {
	case err != nil || !filepath.IsLocal(inside):
		return "", problem.New(remedy, "the symbolic link %s leads outside the directory", filepath.Join(r.dir, name))
	case inRepository(inside):
		return "", problem.New(remedy, "the symbolic link %s leads into the files of a version control system", filepath.Join(r.dir, name))
	default:
		return inside, nil
	}
}

func (r *reader) readFile(name, location string) error {
	value, err := r.root.ReadFile(location)
	if err != nil {
		return problem.File(filepath.Join(r.dir, name), err)
	}
	return r.each(command.Record{Key: r.prefix + name, Value: value})
}

// listDir returns the entries of a directory, sorted by name. Unlike Root.FS, it accepts names that
// are not UTF-8.
func listDir(root *os.Root, name string) ([]fs.DirEntry, error) {
	f, err := root.Open(name)
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }()
	entries, err := f.ReadDir(-1)
	slices.SortFunc(entries, func(a, b fs.DirEntry) int { return strings.Compare(a.Name(), b.Name()) })
	return entries, err
}
