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

// creator is a Store that can make a file on the condition that there is none of that name.
type creator interface {
	// Create fails with fs.ErrExist if there is one.
	Create(ctx context.Context, name string, contents []byte) error
}

// prober is a Store that can cheaply check for one file.
type prober interface {
	// isMissing is true only if the store has said that there is no such file.
	isMissing(ctx context.Context, name string) bool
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
	return d.write(name, contents, os.Rename)
}

// Create implements creator.
func (d Dir) Create(_ context.Context, name string, contents []byte) error {
	return d.write(name, bytes.NewReader(contents), func(temporary, final string) error {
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

// share gives the group access to a file if the directory is set up for that, with the setgid bit and write access for its
// group. Nodes that share it over NFS may run under different user IDs.
func (d Dir) share(f *os.File) error {
	const shared = fs.ModeSetgid | 0o070
	if info, err := os.Stat(string(d)); err != nil || info.Mode()&shared != shared {
		return err
	}
	return f.Chmod(0o660)
}

// write writes a temporary file, and has publish give it its name.
func (d Dir) write(name string, contents io.Reader, publish func(temporary, final string) error) error {
	f, err := os.OpenFile(filepath.Join(string(d), tempPrefix+rand.Text()), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err == nil {
		_, err = io.Copy(f, contents)
		if err = cmp.Or(err, d.share(f), f.Sync(), f.Close()); err == nil {
			err = publish(f.Name(), filepath.Join(string(d), name))
		}
		if err != nil {
			_ = os.Remove(f.Name())
		}
	}
	if ofPath, ok := errors.AsType[*fs.PathError](err); ok {
		ofPath.Path = string(d) // so that the same trouble has the same words
	}
	if err != nil {
		return err
	}
	return disk.SyncPath(string(d))
}

// Get implements Store.
func (d Dir) Get(_ context.Context, name string) (io.ReadCloser, error) {
	f, err := os.Open(filepath.Join(string(d), name))
	if errors.Is(err, fs.ErrPermission) {
		return nil, fmt.Errorf("%w (a directory that several users share needs a common group and mode 2770)", err)
	} else if err != nil {
		return nil, err
	}
	return f, nil
}

func (d Dir) rename(from, to string) error {
	return cmp.Or(os.Rename(filepath.Join(string(d), from), filepath.Join(string(d), to)), disk.SyncPath(string(d)))
}

func (d Dir) isMissing(_ context.Context, name string) bool {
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
