package sumfile

import (
	"cmp"
	"os"

	"github.com/holdfast-db/holdfast/internal/util/nofollow"
)

// Options modifies Overwrite.
type Options struct {
	Offset int64
	Create bool // creates a missing file, for its owner only
	Trim   bool // ends the file after the written bytes
	Sync   bool
}

// Overwrite writes b over a file's content, which usually works on a full disk as well. A crash may tear
// the file, so one that has no second copy and cannot be rebuilt needs package atomicfile instead.
func Overwrite(path string, b []byte, o Options) error {
	flags := os.O_WRONLY
	if o.Create {
		flags |= os.O_CREATE
	}
	f, err := nofollow.OpenFile(path, flags, 0o600)
	if err != nil {
		return err
	}
	if _, err = f.WriteAt(b, o.Offset); err == nil && o.Trim {
		err = f.Truncate(o.Offset + int64(len(b)))
	}
	if err == nil && o.Sync {
		err = f.Sync()
	}
	return cmp.Or(err, f.Close())
}
