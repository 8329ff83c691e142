package command

import "fmt"

// Verb is the kind of one operation in a transaction. Each has a row in the table verbs.
type Verb uint8

// The verbs.
const (
	VerbSet Verb = 1 + iota
	VerbCAS
	VerbLock
	VerbUnlock
	VerbGet
	VerbGetOrEmpty
	VerbGetTree
	VerbCheckIndex
	VerbCheckSession
	VerbCheckNotExists
	VerbDelete
	VerbDeleteCAS
	VerbDeleteTree
	VerbIncr
	VerbRenew
	// VerbCheckTree fails if a key under the prefix was created or changed after revision Index. Copies
	// and moves use it. It reads the whole prefix, so the HTTP API does not offer it.
	VerbCheckTree
	verbEnd
)

// verbRow declares a verb.
type verbRow struct {
	verb Verb
	name string
	// protocol is the Traits.Protocol of a transaction with the verb.
	protocol uint32
	// inAPI is set if clients may use the verb in a transaction.
	inAPI bool
}

// verbs is indexed by each verb's number in the log, which never changes.
var verbs = [verbEnd]verbRow{
	1:  {VerbSet, "set", 0, true},
	2:  {VerbCAS, "cas", 0, true},
	3:  {VerbLock, "lock", 0, true},
	4:  {VerbUnlock, "unlock", 0, true},
	5:  {VerbGet, "get", 0, true},
	6:  {VerbGetOrEmpty, "get-or-empty", 0, true},
	7:  {VerbGetTree, "get-tree", 0, true},
	8:  {VerbCheckIndex, "check-index", 0, true},
	9:  {VerbCheckSession, "check-session", 0, true},
	10: {VerbCheckNotExists, "check-not-exists", 0, true},
	11: {VerbDelete, "delete", 0, true},
	12: {VerbDeleteCAS, "delete-cas", 0, true},
	13: {VerbDeleteTree, "delete-tree", 0, true},
	14: {VerbIncr, "incr", ProtocolExpiry, true},
	15: {VerbRenew, "renew", ProtocolExpiry, true},
	16: {VerbCheckTree, "check-tree", ProtocolExpiry, false},
}

// row returns the verb's declaration, or the zero value if it has none.
func (v Verb) row() verbRow {
	if v >= verbEnd {
		return verbRow{}
	}
	return verbs[v]
}

// isDeclared reports whether the verb has a row.
func (v Verb) isDeclared() bool { return v.row().name != "" }

// String returns the name of the verb in the HTTP API.
func (v Verb) String() string {
	if !v.isDeclared() {
		return fmt.Sprintf("verb %d", uint8(v))
	}
	return v.row().name
}

// VerbNamed is the inverse of [Verb.String]. ok is false if the HTTP API has no verb with that name.
func VerbNamed(name string) (v Verb, ok bool) {
	for _, row := range &verbs {
		if row.inAPI && row.name == name {
			return row.verb, true
		}
	}
	return 0, false
}

// VerbNames returns all names that VerbNamed accepts.
func VerbNames() []string {
	var names []string
	for _, row := range &verbs {
		if row.inAPI {
			names = append(names, row.name)
		}
	}
	return names
}

// Writes reports whether the verb may change data, so that it must go through the log.
func (v Verb) Writes() bool { return v.Puts() || v.Deletes() || v == VerbRenew }

// Puts reports whether the verb may write a value.
func (v Verb) Puts() bool {
	switch v {
	case VerbSet, VerbCAS, VerbLock, VerbUnlock, VerbIncr:
		return true
	}
	return false
}

// TakesTTL reports whether an operation with this verb may have a TTL.
func (v Verb) TakesTTL() bool { return v.Puts() || v == VerbRenew }

// Deletes reports whether the verb may delete keys.
func (v Verb) Deletes() bool { return v == VerbDelete || v == VerbDeleteCAS || v == VerbDeleteTree }

// IsTree reports whether the verb applies to all keys under a prefix instead of a single key.
func (v Verb) IsTree() bool { return v == VerbGetTree || v == VerbDeleteTree || v == VerbCheckTree }

// Gets reports whether the verb reads values, which may be of any size.
func (v Verb) Gets() bool { return v == VerbGet || v == VerbGetOrEmpty || v == VerbGetTree }

// ReturnsValues reports whether the records that the verb returns include their values.
func (v Verb) ReturnsValues() bool { return v.Gets() || v == VerbIncr }
