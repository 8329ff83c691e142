package datadir

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/holdfast-db/holdfast/internal/util/atomicfile"
	"github.com/holdfast-db/holdfast/store/disk"
)

// Diverged returns a revision at which the state is known to differ from the leader's, or 0 if there
// is no such record. A record that cannot be read counts as revision 1.
//
// The record is a separate file, because the identity has a checksum and cannot be edited. If all
// other nodes are lost, an operator can delete the file to read this node's data.
func (d *Dir) Diverged() uint64 {
	text, err := os.ReadFile(filepath.Join(d.path, DivergedFile))
	if errors.Is(err, fs.ErrNotExist) {
		return 0
	}
	revision, _ := strconv.ParseUint(strings.TrimSpace(string(text)), 10, 64)
	return max(revision, 1)
}

// SetDiverged durably records a revision at which the state differs from the leader's. A revision of
// 0 removes the record, which must exist.
func (d *Dir) SetDiverged(revision uint64) error {
	defer d.disk.Begin("write "+DivergedFile, disk.Background)()
	path := filepath.Join(d.path, DivergedFile)
	if revision > 0 {
		return atomicfile.Write(path, path+".tmp", fmt.Appendln(nil, revision), FileMode)
	}
	if err := os.Remove(path); err != nil {
		return err
	}
	return atomicfile.Sync(d.path)
}
