package cli

import (
	"bytes"
	"encoding/json"
	"slices"

	"github.com/holdfast-db/holdfast/internal/configfiles/document"
)

// In strict mode, a YAML or .env document has its origin in comments too, which survive a pipe or a copy.
const (
	partialComment = "# holdfast: partial, because not all keys could be read"
	// originComment is followed by JSON. That has no revision, so that equal keys give equal documents.
	originComment = "# holdfast: origin "
)

// withComments returns a YAML or .env document with the comments that describe o.
func (o origin) withComments(format document.Format, text []byte) []byte {
	stable := origin{Cluster: o.Cluster, Mode: o.Mode, Prefix: o.Prefix, Root: o.Root}
	comment := slices.Concat([]byte(originComment), stable.encode(), []byte("\n"))
	if format == document.Env { // A shell may join the lines, as in eval $(...).
		text = slices.Concat(text, comment)
	} else {
		text = slices.Concat(comment, text)
	}
	if o.Partial {
		return append([]byte(partialComment+"\n"), text...)
	}
	return text
}

// cutOriginComments returns a document without its originComments, and their origins. Joined documents have several.
func cutOriginComments(text []byte) (rest []byte, origins []origin) {
	for line := range bytes.Lines(text) {
		var o origin
		if encoded, ok := bytes.CutPrefix(line, []byte(originComment)); ok && json.Unmarshal(encoded, &o) == nil {
			origins = append(origins, o)
		} else {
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
		if o.Cluster == recorded.Cluster && o.Prefix == recorded.Prefix && o.Root == recorded.Root {
			origins[i] = recorded
			origins[i].Mode = recorded.Mode.AtLeast(o.Mode)
		}
	}
	return origins
}
