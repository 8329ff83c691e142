package feed

// Touched says what one change in a member's history has changed.
type Touched struct {
	Revision uint64
	Kind     TouchedKind
	// Name and Value are valid only during the call that receives them. Value is nil for a delete.
	Name    string
	Value   []byte
	Deleted bool
}

// TouchedKind is the kind of record that a change belongs to.
type TouchedKind uint8

// The kinds of records.
const (
	TouchedKey     TouchedKind = iota // Name is a user key
	TouchedSession                    // Name is the ID of a session, and Value the command.Session as JSON
	TouchedSetting                    // Name is the name of a cluster setting
	TouchedMember                     // Name is the ID of a member, or empty for the cluster's identity
)
