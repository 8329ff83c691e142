package origin

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
	"github.com/holdfast-db/holdfast/internal/cli/guard"
	"github.com/holdfast-db/holdfast/internal/cli/kvexport"
	"github.com/holdfast-db/holdfast/internal/configfiles/keydir"
	"github.com/holdfast-db/holdfast/internal/util/atomicfile"
)

// Commands note in extended attributes where a file or directory came from, because its contents belong to
// other programs. A file system without such attributes, or a copy of the file, has no notes.
const (
	// Attribute holds the origin of an export, a rendered file or a pulled directory, as JSON.
	Attribute = "user.holdfast.origin"
	// EntryAttribute, followed by a file's name, holds a second copy of its origin on its directory. Most editors
	// save by renaming a new file, which has no attributes.
	EntryAttribute = "user.holdfast.entry."
	// PulledAttribute holds the HeadDigest of a protected file that kv pull has written, and so may delete.
	PulledAttribute = "user.holdfast.pulled"
	// SourceAttribute holds the targets to which kv load or kv sync has stored a file or directory without an origin.
	SourceAttribute = "user.holdfast.source"
)

const maxNote = 16 << 10

// FileNote returns an extended attribute of path, or "".
func FileNote(path, attribute string) string {
	var text [maxNote]byte
	n, err := unix.Getxattr(path, attribute, text[:])
	if err != nil {
		return ""
	}
	return string(text[:n])
}

// SetFileNote sets an extended attribute if possible. It does not touch a file that has the value already.
func SetFileNote(path, attribute, value string) {
	if FileNote(path, attribute) == value || unix.Setxattr(path, attribute, []byte(value), 0) != unix.EACCES {
		return
	}
	// Even the owner needs the permission to write, which a mode such as 0400 withholds.
	f, err := os.Open(path)
	if err != nil {
		return
	}
	defer func() { _ = f.Close() }()
	if info, err := f.Stat(); err == nil && f.Chmod(info.Mode()|0o200) == nil {
		_ = unix.Fsetxattr(int(f.Fd()), attribute, []byte(value), 0)
		_ = f.Chmod(info.Mode())
	}
}

// FileNotes returns all extended attributes of path.
func FileNotes(path string) map[string]string {
	var list [maxNote]byte
	n, _ := unix.Listxattr(path, list[:])
	notes := map[string]string{}
	for attribute := range strings.FieldsFuncSeq(string(list[:max(n, 0)]), func(r rune) bool { return r == 0 }) {
		notes[attribute] = FileNote(path, attribute)
	}
	return notes
}

// RestoreFileNotes gives path a result of FileNotes if possible, and removes the attributes that Holdfast has added since.
func RestoreFileNotes(path string, notes map[string]string) {
	for attribute := range FileNotes(path) {
		if notes[attribute] == "" && strings.HasPrefix(attribute, "user.holdfast.") {
			_ = unix.Removexattr(path, attribute)
		}
	}
	for attribute, value := range notes {
		SetFileNote(path, attribute, value)
	}
}

// HeadDigest returns a digest of the start of a file.
func HeadDigest(path string) string { return fmt.Sprintf("%x", sha256.Sum256(cliutil.FileHead(path))) }

// At returns the origin of the file or directory at path, which is zero if none is recorded.
func At(path string) (o Record) {
	_ = json.Unmarshal([]byte(FileNote(path, Attribute)), &o)
	return o
}

// Of is like At for an open file, which may be nil. It falls back to the record on the file's directory.
func Of(f *os.File) (o Record) {
	var text [maxNote]byte
	n, _ := unix.Fgetxattr(int(f.Fd()), Attribute, text[:])
	_ = json.Unmarshal(text[:max(n, 0)], &o)
	return o.OrInherited(PathOf(f))
}

// PathOf returns a path that leads to f, which may be a redirected standard stream, or "" if there is none.
func PathOf(f *os.File) string {
	opened, err := f.Stat()
	if err != nil {
		return ""
	}
	for _, path := range []string{fmt.Sprintf("/proc/self/fd/%d", f.Fd()), f.Name()} {
		if named, err := os.Stat(path); err == nil && os.SameFile(opened, named) {
			return path
		}
	}
	return ""
}

// DirectoryEntry returns the directory and the EntryAttribute of path, if that leads to a regular file.
func DirectoryEntry(path string) (dir, attribute string, ok bool) {
	path, _ = filepath.EvalSymlinks(path)
	info, err := os.Stat(path)
	return filepath.Dir(path), EntryAttribute + filepath.Base(path), err == nil && info.Mode().IsRegular()
}

// OrInherited returns o or, if that is unknown, the origin that was last recorded for a file at path.
func (o Record) OrInherited(path string) Record {
	if dir, attribute, ok := DirectoryEntry(path); ok && o.Revision == 0 {
		o.Inherited = json.Unmarshal([]byte(FileNote(dir, attribute)), &o) == nil
	}
	return o
}

// writeEntry records the origin of the file at path on its directory.
func (o Record) writeEntry(path string) {
	if dir, attribute, ok := DirectoryEntry(path); ok {
		SetEntry(dir, attribute, string(o.encode()))
	}
}

// SetEntry sets an attribute of a directory, after removing other entries to make room.
func SetEntry(dir, attribute, text string) {
	trimEntries(dir, attribute, len(attribute)+len(text)+len(FileNote(dir, Attribute)))
	SetFileNote(dir, attribute, text)
}

// maxDirectoryNotes leaves room for access lists in the 4 KiB that ext4 has for all attributes of a directory.
const maxDirectoryNotes = 3 << 10

// trimEntries removes the entryAttributes of missing files from dir, and then those of the oldest files until the
// reserved number of bytes is free. It ignores the attribute keep.
func trimEntries(dir, keep string, reserved int) {
	var list [maxNote]byte
	n, _ := unix.Listxattr(dir, list[:])
	var entries []string
	modified := map[string]int64{}
	for attribute := range strings.SplitSeq(string(list[:max(n, 0)]), "\x00") {
		if name, ok := strings.CutPrefix(attribute, EntryAttribute); ok && attribute != keep {
			if info, err := os.Stat(filepath.Join(dir, name)); err != nil {
				_ = unix.Removexattr(dir, attribute)
			} else {
				entries, modified[attribute] = append(entries, attribute), info.ModTime().UnixNano()
			}
		}
	}
	slices.SortFunc(entries, func(a, b string) int { return cmp.Compare(modified[b], modified[a]) })
	for _, attribute := range entries {
		if reserved += len(attribute) + len(FileNote(dir, attribute)); reserved > maxDirectoryNotes {
			_ = unix.Removexattr(dir, attribute)
		}
	}
}

func (o Record) encode() []byte {
	text, _ := json.Marshal(o) // All of its types can be encoded.
	return text
}

// WriteAt records o as the origin of the file or directory at path.
func (o Record) WriteAt(path string) {
	text := string(o.encode())
	trimEntries(path, "", len(text))
	SetFileNote(path, Attribute, text)
	o.writeEntry(path)
}

// WriteTo records o as the origin of an open file.
func (o Record) WriteTo(f *os.File) {
	if unix.Fsetxattr(int(f.Fd()), Attribute, o.encode(), 0) != nil {
		SetFileNote(PathOf(f), Attribute, string(o.encode()))
	}
	o.writeEntry(PathOf(f))
}

// Recorder returns a function that completes an origin with Reader, and records it with Write.
func Recorder(cmd *cobra.Command, conn cliutil.Conn, c *client.Client, path string) func(Record) {
	return func(o Record) {
		Write(cmd, path, func() Record { return Reader(cmd, conn, c, path)(o) })
	}
}

// Write records an origin at path. If path is "-", it uses the file to which standard output is redirected, if there is one.
func Write(cmd *cobra.Command, path string, read func() Record) {
	if path != "-" {
		read().WriteAt(path)
		return
	}
	out, _ := cliutil.DataOutput(cmd).(*os.File)
	if info, err := out.Stat(); err == nil && info.Mode().IsRegular() {
		read().WriteTo(out)
	}
}

// Reader returns a function that adds the ACL mode and the root of c to the next origin of path.
func Reader(cmd *cobra.Command, conn cliutil.Conn, c *client.Client, path string) func(Record) Record {
	last, asked := At(path), "" // A watch asks each cluster for its mode only once.
	return func(o Record) Record {
		if o.Cluster == last.Cluster && o.Prefix == last.Prefix {
			o.Mode, o.Pruned, o.Stored = last.Mode, last.Pruned, last.Stored
		}
		if o.Cluster != asked {
			o.Mode = SourceMode(cmd, conn, c, o.Mode)
			if last.Root = ""; o.Mode.Enforces() {
				last.Root, _ = guard.TokenRoot(cmd.Context(), c)
			}
		}
		o.Site, o.Root = c.RootSite(), last.Root
		last, asked = o, o.Cluster
		return o
	}
}

// SourceMode returns the ACL mode of c's cluster. If that cannot be read, it falls back to known, and assumes
// the strictest mode if the command has a token. It never fails, because a site that is cut off must be able to export.
func SourceMode(cmd *cobra.Command, conn cliutil.Conn, c *client.Client, known command.ACLMode) command.ACLMode {
	ctx, cancel := context.WithTimeout(cmd.Context(), cliutil.AdviceTimeout)
	defer cancel()
	switch mode, _, err := c.ACLMode(ctx); {
	case err == nil && mode.Valid():
		return mode
	case errors.Is(err, command.ErrForbidden), conn.Authenticates():
		return command.ACLDeny
	default:
		return known
	}
}

// OfExport returns the origin that an export file records.
func OfExport(f *os.File) Record {
	return Of(f).WithRecords(io.NewSectionReader(f, 0, math.MaxInt64), math.MaxInt)
}

// WithRecords adds the parts of an origin that the records of an export carry. It reads at most limit records.
func (o Record) WithRecords(export io.Reader, limit int) Record {
	text, _ := cliutil.DecodeText(export)
	records := json.NewDecoder(text)
	if isArray, _ := kvexport.BeginsArray(text); isArray {
		_, _ = records.Token()
	}
	o.Partial = false
	for i := range limit {
		var r struct {
			kvexport.Record
			Value json.RawMessage `json:"value"` // is not decoded
		}
		if records.Decode(&r) != nil { // The reader of the keys reports a malformed file.
			break
		}
		o.Partial, o.Mode = o.Partial || r.Partial, o.Mode.AtLeast(r.Mode)
		m := r.Origin
		if m == nil {
			continue
		}
		if i == 0 { // An attribute may describe earlier contents of the file.
			o.Cluster, o.Prefix, o.Root, o.Inherited, o.Listing = m.Cluster, m.Prefix, m.Root, false, false
		} else if m.Cluster != o.Cluster || m.Root != o.Root {
			o.Cluster, o.Root, o.Mixed = "", "", true
		}
		o.Parts = append(o.Parts, m.Prefix)
		for !strings.HasPrefix(m.Prefix, o.Prefix) {
			o.Prefix = o.Prefix[:len(o.Prefix)-1]
		}
	}
	return o
}

// WriteListing prints entries as JSON. Because kv import accepts that, it records their origin if they were read with a token.
func WriteListing(cmd *cobra.Command, conn cliutil.Conn, c *client.Client, prefix string, meta client.Meta, entries any) error {
	if conn.Authenticates() {
		defer Write(cmd, "-", func() Record {
			if meta.ClusterID() == "" { // The response for a single key does not name its cluster.
				ctx, cancel := context.WithTimeout(cmd.Context(), cliutil.LookupTimeout)
				defer cancel()
				_, meta, _ = c.Keys(ctx, prefix, "", client.Stale(), client.Held(), client.Limit(1))
			}
			return Reader(cmd, conn, c, "-")(Record{Cluster: meta.ClusterID(), Prefix: strings.TrimLeft(prefix, "/"), Revision: meta.Index, Listing: true})
		})
	}
	return cliutil.WriteJSON(cmd.OutOrStdout(), entries)
}

// In strict mode, a pulled directory has its origin in keydir.OriginFile too, which survives a copy.

func readOriginFile(dir string) (o Record) {
	_ = json.Unmarshal(RegularContents(filepath.Join(dir, keydir.OriginFile)), &o)
	return o
}

// OfDirectory returns the origin of dir. The origin file takes precedence over an attribute from another pull.
func OfDirectory(dir string) Record {
	o, recorded := readOriginFile(dir), At(dir)
	if o.Newest == 0 || o.isSameOutput(recorded) {
		return recorded
	}
	o.Revision = o.Newest
	return o
}

// WriteFile updates the origin file of dir, or creates it in strict mode, and returns the Newest that it
// has. If idle is set, that number stays, so that a program that watches the directory does not reload.
func (o Record) WriteFile(cmd *cobra.Command, dir string, idle bool) uint64 {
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
