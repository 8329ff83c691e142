package origin

import (
	"bytes"
	"encoding/json"
	"hash/crc32"
	"slices"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/delivery/document"
)

// In strict mode, a document other than JSON has its origin in comments too, which survive a pipe or a copy.
const (
	PartialComment = "# holdfast: partial, because not all keys could be read"
	// originComment is followed by JSON.
	originComment = "# holdfast: origin "
	// EndComment is the last line of a YAML or .properties document, and shows that it is not truncated.
	EndComment = "# holdfast: end"
)

// portable returns the parts of o that are stored in the output itself.
func (o Record) portable() Record {
	return Record{Cluster: o.Cluster, Mode: o.Mode, Prefix: o.Prefix, Root: o.Root, Newest: o.Newest, Omitted: o.Omitted}
}

// isSameOutput reports whether an attribute belongs to the output that has the portable origin o.
func (o Record) isSameOutput(recorded Record) bool {
	return o.Cluster == recorded.Cluster && o.Prefix == recorded.Prefix && o.Root == recorded.Root && o.Newest == recorded.Newest
}

// NewestRevision returns origin.Newest, which is never zero.
func NewestRevision(records []command.Record) uint64 {
	newest := uint64(1)
	for _, r := range records {
		newest = max(newest, r.ModifyRevision)
	}
	return newest
}

// Commented is like withComments for the file at path, and also returns the Newest that it has used. If the
// file would differ only in that number, the old one stays, so that the file's reader does not reload.
func (o Record) Commented(path string, format document.Format, text []byte) ([]byte, uint64) {
	current := RegularContents(path)
	if _, found := CutComments(current); len(found) == 1 && found[0].Newest <= o.Newest {
		earlier := o
		earlier.Newest = found[0].Newest
		if bytes.Equal(earlier.withComments(format, text), current) {
			return current, earlier.Newest
		}
	}
	return o.withComments(format, text), o.Newest
}

// LacksEndComment reports whether a rendered document has lost its last line.
func LacksEndComment(text []byte) bool {
	_, origins := CutComments(text)
	origins = slices.DeleteFunc(origins, func(o Record) bool { return o.Newest == 0 })
	return bytes.Count(text, []byte(EndComment)) < len(origins)
}

// withComments returns a document with the comments that describe o.
func (o Record) withComments(format document.Format, text []byte) []byte {
	stable := o.portable()
	stable.Check = uint16(crc32.ChecksumIEEE(text))
	comment := slices.Concat([]byte(originComment), stable.encode(), []byte("\n"))
	if format == document.Env { // A shell may join the lines, as in eval $(...).
		text = slices.Concat(text, comment)
	} else {
		text = slices.Concat(comment, text, []byte(EndComment+"\n"))
	}
	if o.Partial {
		return append([]byte(PartialComment+"\n"), text...)
	}
	return text
}

// CutComments returns a document without its originComments and endComments, and their origins. Joined documents have several.
func CutComments(text []byte) (rest []byte, origins []Record) {
	for line := range bytes.Lines(text) {
		var o Record
		if encoded, ok := bytes.CutPrefix(line, []byte(originComment)); ok && json.Unmarshal(encoded, &o) == nil {
			origins = append(origins, o)
		} else if !bytes.HasPrefix(line, []byte(EndComment)) {
			rest = append(rest, line...)
		}
	}
	return rest, origins
}

// OfDocument returns at least one origin for the document at path, which is "" for a pipe. Comments take
// precedence, because the attribute may describe earlier contents of the file.
func OfDocument(path string, text []byte) []Record {
	recorded := At(path)
	_, origins := CutComments(text)
	if len(origins) == 0 {
		return []Record{recorded}
	}
	if recorded.Revision == 0 {
		recorded = entryOf(path)
	}
	for i, o := range origins {
		if o.isSameOutput(recorded) {
			origins[i] = recorded
			origins[i].Mode = recorded.Mode.AtLeast(o.Mode)
		}
	}
	return origins
}
