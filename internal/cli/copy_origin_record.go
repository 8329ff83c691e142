package cli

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
)

// Commands note in extended attributes where a file or directory came from, because its contents belong to
// other programs. A file system without such attributes, or a copy of the file, has no notes.
const (
	// originAttribute holds the origin of an export, a rendered file or a pulled directory, as JSON.
	originAttribute = "user.holdfast.origin"
	// entryAttribute, followed by a file's name, holds a second copy of its origin on its directory. Most editors
	// save by renaming a new file, which has no attributes.
	entryAttribute = "user.holdfast.entry."
	// pulledAttribute holds the headDigest of a protected file that kv pull has written, and so may delete.
	pulledAttribute = "user.holdfast.pulled"
	// sourceAttribute holds the targets to which kv load or kv sync has stored a file or directory without an origin.
	sourceAttribute = "user.holdfast.source"
)

const maxNote = 16 << 10

// fileNote returns an extended attribute of path, or "".
func fileNote(path, attribute string) string {
	var text [maxNote]byte
	n, err := unix.Getxattr(path, attribute, text[:])
	if err != nil {
		return ""
	}
	return string(text[:n])
}

// setFileNote sets an extended attribute if possible. It does not touch a file that has the value already.
func setFileNote(path, attribute, value string) {
	if fileNote(path, attribute) == value || unix.Setxattr(path, attribute, []byte(value), 0) != unix.EACCES {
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

// headDigest returns a digest of the start of a file.
func headDigest(path string) string { return fmt.Sprintf("%x", sha256.Sum256(cliutil.FileHead(path))) }

// originAt returns the origin of the file or directory at path, which is zero if none is recorded.
func originAt(path string) (o origin) {
	_ = json.Unmarshal([]byte(fileNote(path, originAttribute)), &o)
	return o
}

// originOf is like originAt for an open file, which may be nil. It falls back to the record on the file's directory.
func originOf(f *os.File) (o origin) {
	var text [maxNote]byte
	n, _ := unix.Fgetxattr(int(f.Fd()), originAttribute, text[:])
	_ = json.Unmarshal(text[:max(n, 0)], &o)
	return o.orInherited(pathOf(f))
}

// pathOf returns a path that leads to f, which may be a redirected standard stream, or "" if there is none.
func pathOf(f *os.File) string {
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

// directoryEntry returns the directory and the entryAttribute of path, if that leads to a regular file.
func directoryEntry(path string) (dir, attribute string, ok bool) {
	path, _ = filepath.EvalSymlinks(path)
	info, err := os.Stat(path)
	return filepath.Dir(path), entryAttribute + filepath.Base(path), err == nil && info.Mode().IsRegular()
}

// orInherited returns o or, if that is unknown, the origin that was last recorded for a file at path.
func (o origin) orInherited(path string) origin {
	if dir, attribute, ok := directoryEntry(path); ok && o.Revision == 0 {
		o.Inherited = json.Unmarshal([]byte(fileNote(dir, attribute)), &o) == nil
	}
	return o
}

// writeEntry records the origin of the file at path on its directory.
func (o origin) writeEntry(path string) {
	if dir, attribute, ok := directoryEntry(path); ok {
		setEntry(dir, attribute, string(o.encode()))
	}
}

func setEntry(dir, attribute, text string) {
	trimEntries(dir, attribute, len(attribute)+len(text)+len(fileNote(dir, originAttribute)))
	setFileNote(dir, attribute, text)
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
		if name, ok := strings.CutPrefix(attribute, entryAttribute); ok && attribute != keep {
			if info, err := os.Stat(filepath.Join(dir, name)); err != nil {
				_ = unix.Removexattr(dir, attribute)
			} else {
				entries, modified[attribute] = append(entries, attribute), info.ModTime().UnixNano()
			}
		}
	}
	slices.SortFunc(entries, func(a, b string) int { return cmp.Compare(modified[b], modified[a]) })
	for _, attribute := range entries {
		if reserved += len(attribute) + len(fileNote(dir, attribute)); reserved > maxDirectoryNotes {
			_ = unix.Removexattr(dir, attribute)
		}
	}
}

func (o origin) encode() []byte {
	text, _ := json.Marshal(o) // All of its types can be encoded.
	return text
}

func (o origin) writeAt(path string) {
	text := string(o.encode())
	trimEntries(path, "", len(text))
	setFileNote(path, originAttribute, text)
	o.writeEntry(path)
}

func (o origin) writeTo(f *os.File) {
	if unix.Fsetxattr(int(f.Fd()), originAttribute, o.encode(), 0) != nil {
		setFileNote(pathOf(f), originAttribute, string(o.encode()))
	}
	o.writeEntry(pathOf(f))
}

// originRecorder returns a function that completes an origin with originReader, and records it with recordOrigin.
func originRecorder(cmd *cobra.Command, conn cliutil.Conn, c *client.Client, path string) func(origin) {
	return func(o origin) {
		recordOrigin(cmd, path, func() origin { return originReader(cmd, conn, c, path)(o) })
	}
}

// recordOrigin records an origin at path. If path is "-", it uses the file to which standard output is redirected, if there is one.
func recordOrigin(cmd *cobra.Command, path string, read func() origin) {
	if path != "-" {
		read().writeAt(path)
		return
	}
	out, _ := cliutil.DataOutput(cmd).(*os.File)
	if info, err := out.Stat(); err == nil && info.Mode().IsRegular() {
		read().writeTo(out)
	}
}

// originReader returns a function that adds the ACL mode and the root of c to the next origin of path.
func originReader(cmd *cobra.Command, conn cliutil.Conn, c *client.Client, path string) func(origin) origin {
	last, asked := originAt(path), "" // A watch asks each cluster for its mode only once.
	return func(o origin) origin {
		if o.Cluster == last.Cluster && o.Prefix == last.Prefix {
			o.Mode, o.Pruned, o.Stored = last.Mode, last.Pruned, last.Stored
		}
		if o.Cluster != asked {
			o.Mode = sourceMode(cmd, conn, c, o.Mode)
			if last.Root = ""; o.Mode.Enforces() {
				last.Root, _ = guard.TokenRoot(cmd.Context(), c)
			}
		}
		o.Site, o.Root = c.RootSite(), last.Root
		last, asked = o, o.Cluster
		return o
	}
}

// sourceMode returns the ACL mode of c's cluster. If that cannot be read, it falls back to known, and assumes
// the strictest mode if the command has a token. It never fails, because a site that is cut off must be able to export.
func sourceMode(cmd *cobra.Command, conn cliutil.Conn, c *client.Client, known command.ACLMode) command.ACLMode {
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

// exportOrigin returns the origin that an export file records.
func exportOrigin(f *os.File) origin {
	return originOf(f).withRecords(io.NewSectionReader(f, 0, math.MaxInt64), math.MaxInt)
}

// withRecords adds the parts of an origin that the records of an export carry. It reads at most limit records.
func (o origin) withRecords(export io.Reader, limit int) origin {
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

// writeListing prints entries as JSON. Because kv import accepts that, it records their origin if they were read with a token.
func writeListing(cmd *cobra.Command, conn cliutil.Conn, c *client.Client, prefix string, meta client.Meta, entries any) error {
	if conn.Authenticates() {
		defer recordOrigin(cmd, "-", func() origin {
			if meta.ClusterID() == "" { // The response for a single key does not name its cluster.
				ctx, cancel := context.WithTimeout(cmd.Context(), cliutil.LookupTimeout)
				defer cancel()
				_, meta, _ = c.Keys(ctx, prefix, "", client.Stale(), client.Held(), client.Limit(1))
			}
			return originReader(cmd, conn, c, "-")(origin{Cluster: meta.ClusterID(), Prefix: strings.TrimLeft(prefix, "/"), Revision: meta.Index, Listing: true})
		})
	}
	return cliutil.WriteJSON(cmd.OutOrStdout(), entries)
}
