// Package localstate stores what a command must remember on its host, outside the directory of the program that it serves.
package localstate

import (
	"bufio"
	"cmp"
	"crypto/sha256"
	"encoding/gob"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/holdfast-db/holdfast/internal/util/atomicfile"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

// Prefix begins the name of a store's directory. No release of kv sync or kv pull transfers or prunes such a name.
const Prefix = "..holdfast-state-"

// ErrInUse means that another command has locked a Store.
var ErrInUse = errors.New("another holdfast command is using the state")

// Parents returns the directories in which stores may be kept, best first. flag is the value of --state-dir.
func Parents(flag string) (dirs []string) {
	if flag != "" {
		absolute, _ := filepath.Abs(flag)
		return []string{absolute}
	}
	service, _, _ := strings.Cut(os.Getenv("STATE_DIRECTORY"), ":")
	for _, dir := range []string{service, filepath.Join(os.Getenv("XDG_STATE_HOME"), "holdfast"), filepath.Join(os.Getenv("HOME"), ".local/state/holdfast")} {
		if filepath.IsAbs(dir) {
			dirs = append(dirs, dir)
		}
	}
	return dirs
}

// Dir returns the directory under parent that belongs to identity.
func Dir(parent, identity string) string {
	return filepath.Join(parent, fmt.Sprintf("%s%.6x", Prefix, sha256.Sum256([]byte(identity))))
}

// Store keeps one value in a file, and locks the private directory that holds the file.
type Store struct {
	path string
	lock *os.File
	// size is the length of the file without a torn update, or 0 if the next Update must replace the file.
	size int64
	// whole is the length of the value with which the file begins.
	whole int64
}

// Open locks the directory of the file at path, and reads the last saved value, if any, into v.
func Open(path string, v any) (*Store, error) {
	s := &Store{path: path}
	if err := s.acquire(); err != nil {
		s.Close()
		if errors.Is(err, syscall.EWOULDBLOCK) {
			return nil, problem.New("stop it, or wait until it has finished", "%w in %s", ErrInUse, s.Dir())
		}
		return nil, problem.New("set --state-dir to a directory that this user can write", "cannot keep the command's state in %s: %w", s.Dir(), err)
	}
	if err := s.read(v); err != nil {
		s.Close()
		return nil, problem.New("remove the file to continue without it", "cannot read the command's state from %s: %w", path, err)
	}
	return s, nil
}

// Read is like Open, but neither creates nor locks the directory.
func Read(path string, v any) error { return (&Store{path: path}).read(v) }

// Dir returns the directory of the store.
func (s *Store) Dir() string { return filepath.Dir(s.path) }

func (s *Store) read(v any) error {
	f, err := os.Open(s.path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	defer func() { _ = f.Close() }()
	if err := checkOwner(f); err != nil {
		return err
	}
	in := bufio.NewReader(f)
	if err := gob.NewDecoder(in).Decode(v); err != nil {
		return err
	}
	if s.whole, err = f.Seek(0, io.SeekCurrent); err != nil {
		return err
	}
	s.whole -= int64(in.Buffered())
	updates, err := io.ReadAll(in)
	return cmp.Or(err, s.readUpdates(updates, v))
}

// IsOwn reports whether the directory of a store exists and belongs to this user.
func IsOwn(dir string) bool {
	info, err := os.Stat(dir)
	return err == nil && isOwn(info)
}

func isOwn(info fs.FileInfo) bool { return int(info.Sys().(*syscall.Stat_t).Uid) == os.Geteuid() }

func checkOwner(f *os.File) error {
	info, err := f.Stat()
	if err == nil && !isOwn(info) {
		return errors.New("it belongs to another user")
	}
	return err
}

func (s *Store) acquire() (err error) {
	parent := filepath.Dir(s.Dir())
	if err := cmp.Or(os.MkdirAll(parent, 0o755), os.MkdirAll(s.Dir(), 0o700), atomicfile.Sync(parent)); err != nil {
		return err
	}
	if s.lock, err = os.OpenFile(s.Dir(), os.O_RDONLY|syscall.O_NOFOLLOW, 0); err != nil {
		return err
	}
	if err := checkOwner(s.lock); err != nil {
		return err
	}
	return cmp.Or(s.lock.Chmod(0o700), syscall.Flock(int(s.lock.Fd()), syscall.LOCK_EX|syscall.LOCK_NB))
}

// Save stores v durably. It uses gob, because file names and variables need not be UTF-8.
func (s *Store) Save(v any) error {
	s.size = 0
	f, err := os.OpenFile(s.path+".new", os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err == nil {
		defer func() { _ = f.Close() }()
		err = gob.NewEncoder(f).Encode(v)
	}
	if err == nil {
		s.whole, err = f.Seek(0, io.SeekCurrent)
	}
	if err == nil {
		err = atomicfile.Commit(f, s.path)
	}
	if err != nil {
		return fmt.Errorf("cannot save the command's state: %w", err)
	}
	s.size = s.whole
	return nil
}

// Close releases the lock. The store may be nil.
func (s *Store) Close() {
	if s != nil {
		_ = s.lock.Close()
	}
}
