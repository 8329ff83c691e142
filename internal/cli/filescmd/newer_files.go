package filescmd

import (
	"context"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
	"github.com/holdfast-db/holdfast/internal/cli/origin"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

// writtenAttribute holds the outputStamp of a file or directory after a write, and the revision that was written.
const writtenAttribute = "user.holdfast.written"

// outputStamp returns a text that changes if a file is modified, or the keys come from another cluster.
func outputStamp(info os.FileInfo, meta client.Meta) string {
	return fmt.Sprintf("%s %d ", meta.ClusterID(), info.ModTime().UnixNano())
}

// recordOutput notes that path has just been written from the listing that meta describes.
func recordOutput(path string, meta client.Meta) {
	if info, err := os.Stat(path); err == nil {
		origin.SetFileNote(path, writtenAttribute, outputStamp(info, meta)+strconv.FormatUint(meta.Index, 10))
	}
}

// isEarlierOutput reports whether path was written from a revision before that of meta, and not modified since.
func isEarlierOutput(path string, info os.FileInfo, meta client.Meta) bool {
	text, unmodified := strings.CutPrefix(origin.FileNote(path, writtenAttribute), outputStamp(info, meta))
	revision, err := strconv.ParseUint(text, 10, 64)
	return unmodified && err == nil && revision < meta.Index
}

// revisionAttribute returns the attribute of a directory that holds the revision of the last pull of prefix.
// Several prefixes may share a directory, and its modification time also changes with unrelated files.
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

// fileTimeResolution is the coarsest resolution of modification times, that of FAT.
const fileTimeResolution = 2 * time.Second

// protectNewerFiles checks whether writing v would undo a change that was made to the files after v was last
// known to be current, or that is recorded to come from a later revision. If so, it calls confirm to get a
// listing that the leader has confirmed, or returns an error. With --stale it only warns.
func (f *follower) protectNewerFiles(v version, freshAsOf time.Time, confirm func(context.Context) error) error {
	var newer []string
	behind := max(v.meta.Index, v.meta.Applied) < origin.At(f.target.path).Revision
	pulledLater := hasLaterPull(f.target.path, f.prefix, v.meta)
	for _, c := range f.target.changes(v.records) {
		switch info, err := os.Stat(c.path); {
		case c.missing && pulledLater: // a later revision may have deleted its key
			newer = append(newer, c.path+" (missing)")
		case err != nil || !info.Mode().IsRegular():
		case behind || !info.ModTime().Add(fileTimeResolution).Before(freshAsOf) && !isEarlierOutput(c.path, info, v.meta):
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
const newerFilesHelp = `If the keys may be older than the existing files, and no leader can confirm them,
nothing is written unless --stale is set.`
