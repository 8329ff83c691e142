package origin

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"net/http"
	"os"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/delivery/kvexport"
	"github.com/holdfast-db/holdfast/internal/util/sniff"
)

// Commands note in extended attributes where a file or directory came from, because its contents belong to
// other programs. A file system without such attributes, or a copy of the file, has no notes.
const (
	// Attribute holds the origin of an export, a rendered file or a pulled directory, as JSON.
	Attribute = "user.holdfast.origin"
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

// At returns the origin of the file or directory at path, which is zero if none is recorded.
func At(path string) (o Record) {
	_ = json.Unmarshal([]byte(FileNote(path, Attribute)), &o)
	return o
}

// Of is like At for an open file, which may be nil.
func Of(f *os.File) (o Record) {
	var text [maxNote]byte
	n, _ := unix.Fgetxattr(int(f.Fd()), Attribute, text[:])
	_ = json.Unmarshal(text[:max(n, 0)], &o)
	return o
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

// Write records an origin at path. If path is "-", it uses the file to which standard output is redirected, if there is one.
func Write(stdout io.Writer, path string, read func() Record) {
	if path != "-" {
		read().WriteAt(path)
		return
	}
	out, _ := stdout.(*os.File)
	if info, err := out.Stat(); err == nil && info.Mode().IsRegular() {
		read().WriteTo(out)
	}
}

// Reader returns a function that adds the ACL mode and the root of c to the next origin of path.
func Reader(ctx context.Context, c *client.Client, hasToken bool, path string) func(Record) Record {
	last, asked := At(path), false // A watch asks each cluster for its mode only once.
	return func(o Record) Record {
		if o.Cluster == last.Cluster && o.Prefix == last.Prefix {
			o.Mode = last.Mode
		}
		if !asked || o.Cluster != last.Cluster {
			o.Mode = SourceMode(ctx, c, hasToken, o.Mode)
			last.Root = ""
			if o.Mode.Enforces() {
				last.Root, _ = TokenRoot(ctx, c)
			}
		}
		o.Site, o.Root = c.RootSite(), last.Root
		last, asked = o, true
		return o
	}
}

// SourceMode returns the ACL mode of c's cluster. If that cannot be read, it falls back to known, and assumes
// the strictest mode if the command has a token. It never fails, because a site that is cut off must be able to export.
func SourceMode(ctx context.Context, c *client.Client, hasToken bool, known command.ACLMode) command.ACLMode {
	ctx, cancel := context.WithTimeout(ctx, modeTimeout)
	defer cancel()
	switch mode, _, err := c.ACLMode(ctx); {
	case err == nil && mode.Valid():
		return mode
	case errors.Is(err, command.ErrForbidden), hasToken:
		return command.ACLDeny
	default:
		return known
	}
}

// mixedCluster is the cluster of joined exports of several clusters or roots, which are foreign to any target.
const mixedCluster = "(mixed)"

// OfExport returns the origin that an export file records.
func OfExport(f *os.File) Record {
	return Of(f).WithRecords(io.NewSectionReader(f, 0, math.MaxInt64), math.MaxInt)
}

// WithRecords adds the parts of an origin that the records of an export carry. It reads at most limit records.
func (o Record) WithRecords(export io.Reader, limit int) Record {
	text, _ := sniff.DecodeText(export)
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
			o.Cluster, o.Prefix, o.Root, o.Listing = m.Cluster, m.Prefix, m.Root, false
		} else if o.Cluster == "" {
			o.Cluster, o.Root = m.Cluster, m.Root
		} else if m.Cluster != o.Cluster || m.Root != o.Root {
			o.Cluster, o.Root = mixedCluster, ""
		}
		o.Parts = append(o.Parts, m.Prefix)
		for !strings.HasPrefix(m.Prefix, o.Prefix) {
			o.Prefix = o.Prefix[:len(o.Prefix)-1]
		}
	}
	o.Partial = o.Partial || o.Listing
	return o
}

// The time limits of the requests for the parts of an origin.
const (
	modeTimeout = 2 * time.Second
	rootTimeout = 5 * time.Second
)

// TokenRoot returns Record.Root for c's token. A node that is cut off can report it too.
func TokenRoot(ctx context.Context, c *client.Client) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, rootTimeout)
	defer cancel()
	token, _, err := c.Token(ctx, "self", client.Stale())
	if e, ok := errors.AsType[*client.Error](err); err != nil && (!ok || e.Status != http.StatusUnauthorized) { // That status means that ACLs are off.
		return "", err
	}
	return cmp.Or(strings.ReplaceAll(token.Root, command.SitePlaceholder, c.RootSite()), "/"), nil
}
