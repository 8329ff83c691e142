package localstate

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"iter"
	"os"
	"path/filepath"

	"github.com/holdfast-db/holdfast/internal/util/atomicfile"
)

// Sum is the SHA-256 hash of a file's contents.
type Sum = [sha256.Size]byte

const (
	// maxUnsynced is the number of files that share one flush of the disk.
	maxUnsynced = 512
	// fileOverhead is roughly the space that a file takes besides its contents.
	fileOverhead = 4 << 10
)

// Contents keeps the contents of files on disk, once each, so that a stored value needs only their hashes.
type Contents struct {
	dir    string
	stored map[Sum]bool
	// kept and added are the bytes that the last sweep has left, and those that were written since.
	kept, added int
	unsynced    []*os.File
}

// Contents returns the contents of s. The caller must call Sweep before Put.
func (s *Store) Contents() *Contents {
	return &Contents{dir: filepath.Join(s.Dir(), "contents"), stored: map[Sum]bool{}}
}

func (c *Contents) path(sum Sum) string { return filepath.Join(c.dir, hex.EncodeToString(sum[:])) }

// Put stores data, which has the given hash. It is durable after Sync.
func (c *Contents) Put(sum Sum, data []byte) error {
	if c.stored[sum] {
		return nil
	}
	if len(c.unsynced) == 0 {
		_ = os.Mkdir(c.dir, 0o700) // The next call reports a failure.
	}
	f, err := os.OpenFile(c.path(sum), os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	c.unsynced, c.added = append(c.unsynced, f), c.added+len(data)+fileOverhead
	if _, err := f.Write(data); err != nil {
		return err
	}
	c.stored[sum] = true
	if len(c.unsynced) >= maxUnsynced {
		return c.Sync()
	}
	return nil
}

// Get returns the data that has the given hash.
func (c *Contents) Get(sum Sum) ([]byte, error) {
	data, err := os.ReadFile(c.path(sum))
	if err == nil && sha256.Sum256(data) != sum {
		return nil, fmt.Errorf("%s is corrupt", c.path(sum))
	}
	return data, err
}

// Sync makes all contents durable.
func (c *Contents) Sync() (err error) {
	if len(c.unsynced) == 0 {
		return nil
	}
	for i, failure := range atomicfile.SyncAll(c.unsynced) {
		err = cmp.Or(err, failure, c.unsynced[i].Close())
	}
	c.unsynced = nil
	return cmp.Or(err, atomicfile.Sync(c.dir))
}

// Tidy calls Sweep once the contents have grown by half.
func (c *Contents) Tidy(used iter.Seq2[Sum, int]) {
	if c.added > c.kept/2 {
		c.Sweep(used)
	}
}

// Sweep removes all contents but those in use. After a crash, only these are known to be complete.
func (c *Contents) Sweep(used iter.Seq2[Sum, int]) {
	clear(c.stored)
	c.kept, c.added = 0, 0
	for sum, size := range used {
		if !c.stored[sum] {
			c.stored[sum], c.kept = true, c.kept+size+fileOverhead
		}
	}
	dir, err := os.Open(c.dir)
	if err != nil { // There are none yet.
		return
	}
	defer func() { _ = dir.Close() }()
	for err == nil {
		var names []string
		names, err = dir.Readdirnames(maxUnsynced)
		for _, name := range names {
			if sum, _ := hex.DecodeString(name); len(sum) != sha256.Size || !c.stored[Sum(sum)] {
				_ = os.Remove(filepath.Join(c.dir, name))
			}
		}
	}
}
