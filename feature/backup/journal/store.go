package journal

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/holdfast-db/holdfast/internal/util/atomicfile"
	"github.com/holdfast-db/holdfast/internal/util/inherit"
	"github.com/holdfast-db/holdfast/store/datadir"
	"github.com/holdfast-db/holdfast/store/disk"
)

// Store holds the files of one journal, for example in a directory or an S3 bucket.
type Store interface {
	// Put writes a file atomically. The file is durable when Put returns.
	Put(ctx context.Context, name string, contents *io.SectionReader) error
	// Get opens a file. It returns fs.ErrNotExist if the file does not exist.
	Get(ctx context.Context, name string) (io.ReadCloser, error)
	// List returns all files. It may miss files that are created or deleted concurrently.
	List(ctx context.Context) ([]Object, error)
	// Delete removes a file. It succeeds if the file does not exist.
	Delete(ctx context.Context, name string) error
	// String returns the store's location, which contains no secrets.
	String() string
}

// creator is implemented by a Store that can create a file only if it does not exist yet.
type creator interface {
	// Create writes a new file. It returns fs.ErrExist if the file exists.
	Create(ctx context.Context, name string, contents []byte) error
}

// prober is implemented by a Store that can cheaply check whether a file exists.
type prober interface {
	// isMissing reports whether the store confirms that the file does not exist. It returns false
	// if the check fails.
	isMissing(ctx context.Context, name string) bool
}

// Object is the name and size of a file in a Store.
type Object struct {
	Name string
	Size int64
}

// Locate returns the Store for a location, which is a directory or s3://bucket/prefix. It does not
// access the location.
func Locate(location string) (Store, error) {
	switch scheme, rest, ok := strings.Cut(location, "://"); {
	case location == "":
		return nil, errors.New("the location is empty")
	case !ok:
		return Dir(location), nil
	case strings.EqualFold(scheme, "file"):
		return Locate(rest)
	case strings.EqualFold(scheme, "s3"):
		return locateBucket(location)
	default:
		return nil, fmt.Errorf("unsupported scheme %s://: use a directory or s3://bucket/prefix", scheme)
	}
}

// CheckPlacement returns an error if s would be lost together with a node's data directory.
func CheckPlacement(s Store) error {
	if dir, ok := s.(Dir); ok {
		return datadir.CheckOutside(string(dir))
	}
	return nil
}

// Dir is a Store that keeps its files in the named directory.
type Dir string

// tempPrefix is the name prefix of files that are still being written.
const tempPrefix = "tmp-"

func (d Dir) String() string { return string(d) }

// Make creates the directory if it does not exist. It does not create parent directories, so that a
// backup never goes to the local disk when its volume is not mounted.
func (d Dir) Make() error {
	if err := inherit.Mkdir(string(d), 0o770); !errors.Is(err, fs.ErrExist) {
		return err
	}
	return nil
}

// Put implements Store.
func (d Dir) Put(ctx context.Context, name string, contents *io.SectionReader) error {
	return d.write(ctx, name, contents, os.Rename)
}

// Create implements creator.
func (d Dir) Create(ctx context.Context, name string, contents []byte) error {
	return d.write(ctx, name, bytes.NewReader(contents), func(temporary, final string) error {
		err := os.Link(temporary, final)
		if err == nil {
			return os.Remove(temporary)
		}
		if _, statErr := os.Lstat(final); statErr == nil {
			return fs.ErrExist
		}
		return os.Rename(temporary, final) // the file system has no hard links
	})
}

// syncSize is the most data that one sync of a file has to write, so that a slow volume shows its progress.
const syncSize = 4 << 20

// write writes contents to a temporary file and syncs it, and then calls publish to give the file
// its final name.
func (d Dir) write(ctx context.Context, name string, contents io.Reader, publish func(temporary, final string) error) error {
	_ = step(ctx, writing)
	isRollCall := strings.HasPrefix(name, tempPrefix) // its two sides may be different users
	f, err := inherit.Create(string(d), tempPrefix+rand.Text(), isRollCall)
	if err == nil {
		for n := int64(syncSize); n == syncSize && err == nil; err = cmp.Or(err, f.Sync()) {
			n, err = io.Copy(f, io.TeeReader(io.LimitReader(contents, syncSize), meter{ctx, writing}))
		}
		if err = cmp.Or(err, f.Close(), step(ctx, writing)); err == nil {
			err = publish(f.Name(), filepath.Join(string(d), name))
		}
		if err != nil {
			_ = os.Remove(f.Name())
		}
	}
	if ofPath, ok := errors.AsType[*fs.PathError](err); ok {
		ofPath.Path = string(d) // omit the random name, so that a recurring error has the same text
	}
	if err != nil {
		return disk.ExplainSandbox(err)
	}
	return atomicfile.Sync(string(d))
}

// Get implements Store.
func (d Dir) Get(ctx context.Context, name string) (io.ReadCloser, error) {
	_ = step(ctx, reading)
	f, err := os.Open(filepath.Join(string(d), name))
	if errors.Is(err, fs.ErrPermission) {
		return nil, fmt.Errorf("%w (a directory that several users share needs a common group and mode 2770)", err)
	} else if err != nil {
		return nil, err
	}
	return metered(ctx, f), nil
}

func (d Dir) rename(from, to string) error {
	return cmp.Or(os.Rename(filepath.Join(string(d), from), filepath.Join(string(d), to)), atomicfile.Sync(string(d)))
}

func (d Dir) isMissing(_ context.Context, name string) bool {
	_, err := os.Stat(filepath.Join(string(d), name))
	return errors.Is(err, fs.ErrNotExist)
}

// List implements Store.
func (d Dir) List(ctx context.Context) (all []Object, err error) {
	_ = step(ctx, listing)
	entries, err := os.ReadDir(string(d))
	if err != nil {
		return nil, err
	}
	// A writer may have been killed before it synced the directory. The error is ignored because a
	// read-only volume needs no sync.
	_ = atomicfile.Sync(string(d))
	for _, e := range entries {
		_ = step(ctx, listing)
		if info, err := os.Stat(filepath.Join(string(d), e.Name())); err == nil && info.Mode().IsRegular() {
			all = append(all, Object{e.Name(), info.Size()})
		} else if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
	}
	return all, nil
}

// Delete implements Store.
func (d Dir) Delete(ctx context.Context, name string) error {
	if err := step(ctx, deleting); err != nil {
		return err
	}
	if err := os.Remove(filepath.Join(string(d), name)); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

func putBytes(ctx context.Context, s Store, name string, b []byte) error {
	return s.Put(ctx, name, io.NewSectionReader(bytes.NewReader(b), 0, int64(len(b))))
}
