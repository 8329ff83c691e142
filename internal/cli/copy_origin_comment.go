package cli

import (
	"bytes"
	"encoding/json"
	"hash/crc32"
	"slices"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/configfiles/document"
)

// In strict mode, a YAML or .env document has its origin in comments too, which survive a pipe or a copy.
const (
	partialComment = "# holdfast: partial, because not all keys could be read"
	// originComment is followed by JSON.
	originComment = "# holdfast: origin "
	// endComment is the last line of a YAML document, and shows that it is not truncated.
	endComment = "# holdfast: end"
)

// portable returns the parts of o that are stored in the output itself.
func (o origin) portable() origin {
	return origin{Cluster: o.Cluster, Mode: o.Mode, Prefix: o.Prefix, Root: o.Root, Newest: o.Newest, Omitted: o.Omitted}
}

// isSameOutput reports whether an attribute belongs to the output that has the portable origin o.
func (o origin) isSameOutput(recorded origin) bool {
	return o.Cluster == recorded.Cluster && o.Prefix == recorded.Prefix && o.Root == recorded.Root && o.Newest == recorded.Newest
}

// newestRevision returns origin.Newest, which is never zero.
func newestRevision(records []command.Record) uint64 {
	newest := uint64(1)
	for _, r := range records {
		newest = max(newest, r.ModifyRevision)
	}
	return newest
}

// commented is like withComments for the file at path, and also returns the Newest that it has used. If the
// file would differ only in that number, the old one stays, so that the file's reader does not reload.
func (o origin) commented(path string, format document.Format, text []byte) ([]byte, uint64) {
	current := regularContents(path)
	if _, found := cutOriginComments(current); len(found) == 1 && found[0].Newest <= o.Newest {
		earlier := o
		if earlier.Newest = found[0].Newest; bytes.Equal(earlier.withComments(format, text), current) {
			return current, earlier.Newest
		}
	}
	return o.withComments(format, text), o.Newest
}

// lacksEndComment reports whether a rendered YAML document has lost its last line.
func lacksEndComment(text []byte) bool {
	_, origins := cutOriginComments(text)
	origins = slices.DeleteFunc(origins, func(o origin) bool { return o.Newest == 0 })
	return bytes.Count(text, []byte(endComment)) < len(origins)
}

// withComments returns a YAML or .env document with the comments that describe o.
func (o origin) withComments(format document.Format, text []byte) []byte {
	stable := o.portable()
	stable.Check = uint16(crc32.ChecksumIEEE(text))
	comment := slices.Concat([]byte(originComment), stable.encode(), []byte("\n"))
	if format == document.Env { // A shell may join the lines, as in eval $(...).
		text = slices.Concat(text, comment)
	} else {
		text = slices.Concat(comment, text, []byte(endComment+"\n"))
	}
	if o.Partial {
		return append([]byte(partialComment+"\n"), text...)
	}
	return text
}

// cutOriginComments returns a document without its originComments and endComments, and their origins. Joined documents have several.
func cutOriginComments(text []byte) (rest []byte, origins []origin) {
	for line := range bytes.Lines(text) {
		var o origin
		if encoded, ok := bytes.CutPrefix(line, []byte(originComment)); ok && json.Unmarshal(encoded, &o) == nil {
			origins = append(origins, o)
		} else if !bytes.HasPrefix(line, []byte(endComment)) {
			rest = append(rest, line...)
		}
	}
	return rest, origins
}

// documentOrigins returns at least one origin for a document with the recorded attribute. Comments take
// precedence, because the attribute may describe earlier contents of the file.
func documentOrigins(recorded origin, text []byte) []origin {
	_, origins := cutOriginComments(text)
	if len(origins) == 0 {
		return []origin{recorded}
	}
	for i, o := range origins {
		if o.isSameOutput(recorded) {
			origins[i] = recorded
			origins[i].Mode = recorded.Mode.AtLeast(o.Mode)
		}
	}
	return origins
}
