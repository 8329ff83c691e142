package hooks

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/gob"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"github.com/holdfast-db/holdfast/internal/util/atomicfile"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

// StatePrefix begins the name of a state directory. No release of kv sync or kv pull transfers or prunes such a name.
const StatePrefix = "..holdfast-state-"

// ErrInUse means that another command has locked a State.
var ErrInUse = errors.New("another holdfast command is using the state")

// State is a private directory in which one command keeps its last good version.
type State struct {
	Dir  string
	lock *os.File
	// size is the length of the valid part of the file, and whole that of its first value. See Append.
	size, whole int
}

// OpenState locks the directory under parent that belongs to identity, and reads the last saved value, if any, into v.
func OpenState(parent, identity string, v any) (*State, error) {
	parent, err := filepath.Abs(parent)
	if err != nil {
		return nil, err
	}
	s := stateAt(parent, identity)
	if err := s.acquire(); err != nil {
		s.Close()
		if errors.Is(err, syscall.EWOULDBLOCK) {
			return nil, problem.New("stop it, or wait until it has finished", "%w in %s", ErrInUse, s.Dir)
		}
		return nil, problem.New("set --state-dir to a directory that this user can write", "cannot keep the last good version in %s: %w", s.Dir, err)
	}
	if err := s.read(v); err != nil {
		s.Close()
		return nil, problem.New("remove the file to continue without that version", "cannot read the last good version from %s: %w", s.file(), err)
	}
	return s, nil
}

// StateDir returns the directory that OpenState would use.
func StateDir(parent, identity string) string { return stateAt(parent, identity).Dir }

func stateAt(parent, identity string) *State {
	return &State{Dir: filepath.Join(parent, fmt.Sprintf("%s%.6x", StatePrefix, sha256.Sum256([]byte(identity))))}
}

// ReadState is like OpenState, but neither creates nor locks the directory.
func ReadState(parent, identity string, v any) error { return stateAt(parent, identity).read(v) }

func (s *State) read(v any) error {
	f, err := os.Open(s.file())
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	defer func() { _ = f.Close() }()
	if err := checkOwner(f); err != nil {
		return err
	}
	data, err := io.ReadAll(f)
	if err != nil {
		return err
	}
	rest := bytes.NewReader(data)
	if err := gob.NewDecoder(rest).Decode(v); err != nil {
		return err
	}
	s.whole = len(data) - rest.Len()
	return s.readUpdates(data, v)
}

func checkOwner(f *os.File) error {
	info, err := f.Stat()
	if err == nil && int(info.Sys().(*syscall.Stat_t).Uid) != os.Geteuid() {
		return errors.New("it belongs to another user")
	}
	return err
}

func (s *State) acquire() (err error) {
	parent := filepath.Dir(s.Dir)
	if err := cmp.Or(os.MkdirAll(parent, 0o755), os.MkdirAll(s.Dir, 0o700), atomicfile.Sync(parent)); err != nil {
		return err
	}
	if s.lock, err = os.OpenFile(s.Dir, os.O_RDONLY|syscall.O_NOFOLLOW, 0); err != nil {
		return err
	}
	if err := checkOwner(s.lock); err != nil {
		return err
	}
	return cmp.Or(s.lock.Chmod(0o700), syscall.Flock(int(s.lock.Fd()), syscall.LOCK_EX|syscall.LOCK_NB))
}

func (s *State) file() string { return filepath.Join(s.Dir, "state") }

// Save stores v durably. It uses gob, because file names and variables need not be UTF-8.
func (s *State) Save(v any) error {
	var data bytes.Buffer
	err := gob.NewEncoder(&data).Encode(v)
	if err == nil {
		err = atomicfile.Write(s.file(), s.file()+".new", data.Bytes(), 0o600)
	}
	if err != nil {
		s.size = 0
		return fmt.Errorf("cannot save the last good version: %w", err)
	}
	s.size, s.whole = data.Len(), data.Len()
	return nil
}

// Close releases the lock.
func (s *State) Close() { _ = s.lock.Close() }
