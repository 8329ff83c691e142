package cli

import (
	"encoding/json"
	"fmt"
	"io"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
	"github.com/holdfast-db/holdfast/internal/configfiles/keydir"
	"github.com/holdfast-db/holdfast/internal/util/atomicfile"
)

// In strict mode, a pulled directory has its origin in keydir.OriginFile too, which survives a copy.

func readOriginFile(dir string) (o origin) {
	_ = json.Unmarshal(regularContents(filepath.Join(dir, keydir.OriginFile)), &o)
	return o
}

// directoryOrigin returns the origin of dir. The origin file takes precedence over an attribute from another pull.
func directoryOrigin(dir string) origin {
	o, recorded := readOriginFile(dir), originAt(dir)
	if o.Newest == 0 || o.isSameOutput(recorded) {
		return recorded
	}
	o.Revision = o.Newest
	return o
}

// writeOriginFile updates the origin file of dir, or creates it in strict mode, and returns the Newest that it
// has. If idle is set, that number stays, so that a program that watches the directory does not reload.
func (o origin) writeOriginFile(cmd *cobra.Command, dir string, idle bool) uint64 {
	last, next := readOriginFile(dir), o.portable()
	if last.Newest == 0 && !cliutil.Strict() {
		return 0
	}
	if idle && last.Newest != 0 && last.Cluster == o.Cluster {
		next.Newest = min(last.Newest, next.Newest)
	}
	next.Directory, next.Filter, next.Partial = true, o.Filter, o.Partial
	path, text := filepath.Join(dir, keydir.OriginFile), append(next.encode(), '\n')
	if cliutil.FileHolds(path, text) {
		return next.Newest
	}
	// The file has no values, and every user who can copy the others must be able to copy it.
	err := atomicfile.Replace(atomicfile.Host, path, atomicfile.Options{Mode: 0o644}, func(w io.Writer) error {
		_, err := w.Write(text)
		return err
	})
	if err != nil {
		cliutil.Warner(cmd)(fmt.Sprintf("cannot write %s, so kv sync cannot check a copy of the directory: %v", path, err))
		return last.Newest
	}
	return next.Newest
}
