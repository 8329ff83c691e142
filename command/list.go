package command

import "strings"

// The flags with which holdfast kv load marks a list, whose name is a string or a plain scalar.
const (
	flagsList          = 72_70_0004
	flagsPlainNameList = 72_70_0014
)

// IsList reports whether r marks a list in a loaded document. The keys under its name are the elements.
func (r *Record) IsList() bool {
	return (r.Flags == flagsList || r.Flags == flagsPlainNameList) && strings.HasSuffix(r.Key, "/")
}
