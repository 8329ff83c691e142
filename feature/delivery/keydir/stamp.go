package keydir

import (
	"crypto/sha256"
	"io"
	"io/fs"
	"os"
	"syscall"
	"time"
)

// Stamp identifies one state of a file's contents, permissions and attributes, so that the file need not be read again.
type Stamp struct {
	inode         uint64
	size, changed int64
}

// The time after which a further change is sure to give a file another ChangeTime, on file systems whose times
// have fractions of a second and on others.
const fineTick, coarseTick = 50 * time.Millisecond, 3 * time.Second

// StampOf returns the stamp of the file that info has just described. The caller reads the file afterwards.
// If the file has changed very recently, the stamp is zero.
func StampOf(info fs.FileInfo) Stamp {
	changed, tick := ChangeTime(info), fineTick
	if changed.Nanosecond() == 0 {
		tick = coarseTick
	}
	if changed.Unix() <= 0 || time.Since(changed) < tick {
		return Stamp{}
	}
	return Stamp{info.Sys().(*syscall.Stat_t).Ino, info.Size(), changed.UnixNano()}
}

// Matches reports whether both stamps are known to be of the same state.
func (s Stamp) Matches(other Stamp) bool { return s == other && s != Stamp{} }

// cache remembers the files that a Writer has read.
type cache map[string]cachedFile

type cachedFile struct {
	stamp Stamp
	sum   [sha256.Size]byte
	// reported is set once this state has been in a Result.Touched.
	reported bool
}

// holds reports whether the named file, which info has just described, has contents with the given hash.
// It calls open unless it knows the file.
func (c cache) holds(name string, info fs.FileInfo, sum [sha256.Size]byte, open func(flag int) (*os.File, error)) bool {
	if stamp := StampOf(info); !stamp.Matches(c[name].stamp) {
		delete(c, name)
		f, err := open(os.O_RDONLY | syscall.O_NONBLOCK)
		if err != nil {
			return false
		}
		defer func() { _ = f.Close() }()
		contents := make([]byte, info.Size())
		if _, err := io.ReadFull(f, contents); err != nil {
			return false
		}
		c[name] = cachedFile{stamp: stamp, sum: sha256.Sum256(contents)}
	}
	return c[name].sum == sum
}
