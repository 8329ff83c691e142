package filescmd

import (
	"context"
	"fmt"
	"hash/crc32"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/delivery/origin"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

// revisionAttribute returns the attribute of a directory that holds the revision of the last pull of prefix.
// Several prefixes may share a directory.
func revisionAttribute(prefix string, meta client.Meta) string {
	return fmt.Sprintf("user.holdfast.revision.%08x", crc32.ChecksumIEEE([]byte(meta.ClusterID()+"/"+prefix)))
}

// recordPull notes that prefix has just been pulled into dir from the listing that meta describes.
func recordPull(dir, prefix string, meta client.Meta) {
	origin.SetFileNote(dir, revisionAttribute(prefix, meta), strconv.FormatUint(meta.Index, 10))
}

// hasLaterPull reports whether the keys under prefix were last pulled into dir at a revision that the node lacks.
// They may have been pulled into a parent directory, as part of a shorter prefix.
func hasLaterPull(dir, prefix string, meta client.Meta) bool {
	for dir, _ = filepath.Abs(dir); ; dir = filepath.Dir(dir) {
		if revision, _ := strconv.ParseUint(origin.FileNote(dir, revisionAttribute(prefix, meta)), 10, 64); revision > max(meta.Index, meta.Applied) {
			return true
		}
		var nested bool
		if prefix, nested = strings.CutSuffix(prefix, filepath.Base(dir)+"/"); !nested {
			return false
		}
	}
}

// protectNewerFiles checks whether writing v would change files that are recorded to come from a later revision.
// If so, it calls confirm to get a listing that the leader has confirmed, or returns an error. With --stale it only warns.
func (f *fileSync) protectNewerFiles(v version, confirm func(context.Context) error) error {
	var newer []string
	behind := max(v.meta.Index, v.meta.Applied) < origin.At(f.target.path).Revision
	for _, c := range f.target.changes() {
		name, _ := filepath.Rel(f.target.path, c.path)
		folder, _ := filepath.Split(name)
		switch pulledLater := f.target.isDirectory() && hasLaterPull(filepath.Dir(c.path), f.prefix+folder, v.meta); {
		case c.missing && pulledLater: // a later revision may have deleted its key
			newer = append(newer, c.path+" (missing)")
		case !c.missing && (behind || pulledLater):
			newer = append(newer, c.path)
		}
	}
	if len(newer) == 0 {
		return nil
	}
	names := cliutil.Printable(cliutil.Some(newer, cliutil.NamesShown))
	if f.reads.Stale {
		fmt.Fprintf(f.cmd.ErrOrStderr(), "warning: the keys at node %s may be older than %s, which --stale replaces\n", v.meta.Node, names)
		return nil
	}
	if err := confirm(f.cmd.Context()); err == nil || !cliutil.IsUnavailable(err) || f.cmd.Context().Err() != nil {
		return err
	}
	return cliutil.WithStatus(cliutil.ExitUnavailable, problem.New("wait until the node can reach the leader, or add --stale to replace the files anyway",
		"%w", command.ErrTooStale.With("nothing was written, because the keys at node %s may be older than %s", v.meta.Node, names)))
}

// newerFilesHelp is the part of the help that the commands that write keys to files share.
const newerFilesHelp = `If the files record a later revision, and no leader can confirm the keys,
nothing is written unless --stale is set.`
