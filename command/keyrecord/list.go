package keyrecord

import "strings"

// holdfast kv load records the kind of each value of a document in its key's flags.
const (
	// DocumentFlags is added to a kind, so that the small numbers that applications use as flags are not
	// taken for kinds. 72 and 70 are the codes of "HF".
	DocumentFlags = 72_70_0000
	// DocumentPlainName is added if the value's name is itself a plain scalar, as in "80: http".
	DocumentPlainName = 10
	// DocumentList is the kind of a list. Package document defines the others.
	DocumentList = 4
)

// IsList reports whether r marks a list in a loaded document. The keys under its name are the elements.
func (r *Record) IsList() bool {
	const list = DocumentFlags + DocumentList
	return (r.Flags == list || r.Flags == list+DocumentPlainName) && strings.HasSuffix(r.Key, "/")
}
