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

	"github.com/holdfast-db/holdfast/store/disk"
)

// Store is a place for the files of one journal.
type Store interface {
	// Put makes a file, whole or not at all, and durable on return.
	Put(ctx context.Context, name string, contents *io.SectionReader) error
	// Get fails with fs.ErrNotExist for a file that is not there.
	Get(ctx context.Context, name string) (io.ReadCloser, error)
	// List may miss files that come or go meanwhile.
	List(ctx context.Context) ([]Object, error)
	// Delete succeeds for a file that is not there.
	Delete(ctx context.Context, name string) error
	// String says where it is, without secrets.
	String() string
}

// Object is a file of a Store.
type Object struct {
	Name string
	Size int64
}

// Locate returns the store at a directory or at s3://bucket/prefix. It does not touch it.
func Locate(location string) (Store, error) {
	switch scheme, rest, ok := strings.Cut(location, "://"); {
	case location == "":
		return nil, errors.New("it is empty")
	case !ok:
		return Dir(location), nil
	case strings.EqualFold(scheme, "file"):
		return Locate(rest)
	case strings.EqualFold(scheme, "s3"):
		return locateBucket(location)
	default:
		return nil, fmt.Errorf("%s:// is not known: it is a directory or s3://bucket/prefix", scheme)
	}
}

// Dir is a directory as a Store.
type Dir string

// tempPrefix begins the names of files that are being written.
const tempPrefix = "tmp-"

func (d Dir) String() string { return string(d) }

// Make makes the directory, but none above it: a volume that is not mounted must not be filled in for.
func (d Dir) Make() error {
	if err := os.Mkdir(string(d), 0o700); errors.Is(err, fs.ErrExist) {
		return nil
	} else if err != nil {
		return err
	}
	return disk.SyncPath(filepath.Dir(filepath.Clean(string(d))))
}

// Put implements Store.
func (d Dir) Put(_ context.Context, name string, contents *io.SectionReader) error {
	f, err := os.OpenFile(filepath.Join(string(d), tempPrefix+rand.Text()), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err == nil {
		_, err = io.Copy(f, contents)
		if err = cmp.Or(err, f.Sync(), f.Close()); err == nil {
			err = os.Rename(f.Name(), filepath.Join(string(d), name))
		}
		if err != nil {
			_ = os.Remove(f.Name())
		}
	}
	if ofPath := new(fs.PathError); errors.As(err, &ofPath) {
		ofPath.Path = string(d) // so that the same trouble has the same words
	}
	if err != nil {
		return err
	}
	return disk.SyncPath(string(d))
}

// Get implements Store.
func (d Dir) Get(_ context.Context, name string) (io.ReadCloser, error) {
	return os.Open(filepath.Join(string(d), name))
}

func (d Dir) lacks(name string) bool {
	_, err := os.Stat(filepath.Join(string(d), name))
	return errors.Is(err, fs.ErrNotExist)
}

// List implements Store.
func (d Dir) List(context.Context) (all []Object, err error) {
	entries, err := os.ReadDir(string(d))
	if err != nil {
		return nil, err
	}
	_ = disk.SyncPath(string(d)) // a writer may have been killed before it did; a read-only volume needs none
	for _, e := range entries {
		if info, err := os.Stat(filepath.Join(string(d), e.Name())); err == nil && info.Mode().IsRegular() {
			all = append(all, Object{e.Name(), info.Size()})
		} else if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
	}
	return all, nil
}

// Delete implements Store.
func (d Dir) Delete(_ context.Context, name string) error {
	if err := os.Remove(filepath.Join(string(d), name)); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

func putBytes(ctx context.Context, s Store, name string, b []byte) error {
	return s.Put(ctx, name, io.NewSectionReader(bytes.NewReader(b), 0, int64(len(b))))
}
