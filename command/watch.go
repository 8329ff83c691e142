package command

// Target identifies the data whose change a blocking query waits for.
type Target struct {
	Kind TargetKind
	Key  string // the key for TargetKey, the prefix for TargetPrefix, or the session's ID for TargetHolder
}

// TargetKind is the kind of data that a Target refers to.
type TargetKind uint8

// The kinds of targets.
const (
	TargetKey           TargetKind = iota // one key
	TargetPrefix                          // all keys that start with Key, which may be empty
	TargetSessions                        // the creation and destruction of sessions
	TargetMembers                         // the members and the cluster's identity
	TargetSettings                        // the changes of settings for which OutdatesSettings is true
	TargetHolder                          // the keys that one session holds after the change, and the end of that session or of its place in a queue
	TargetLockDeadlines                   // the deadlines of the queues of locks
	TargetExpiry                          // the deadlines of keys with a TTL
	TargetAnySetting                      // all changes of settings, including new ACL tokens
)
