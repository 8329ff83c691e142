package command

// Target identifies the data whose change a blocking query waits for.
type Target struct {
	Kind TargetKind
	Key  string // the key for TargetKey, or the prefix for TargetPrefix
}

// TargetKind is the kind of data that a Target refers to.
type TargetKind uint8

// The kinds of targets.
const (
	TargetKey      TargetKind = iota // one key
	TargetPrefix                     // all keys that start with Key, which may be empty
	TargetSessions                   // the creation and destruction of sessions
	TargetMembers                    // the members and the cluster's identity
	TargetSettings                   // the cluster's settings, including ACL tokens
)
