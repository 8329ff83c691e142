package command

import "cmp"

// HeaderKeepTTLs is the request header that makes an import stop at a record that would change the TTL of
// an existing key, or overwrite a locked key. It also stops an import or a copy at a key that may
// end with its session. It is not a parameter, so that earlier versions ignore it.
const HeaderKeepTTLs = "X-Holdfast-Keep-Ttls"

// ImportNotes reports the effects of an import that its user may not expect.
type ImportNotes struct {
	// Ephemeral is the number of records that were left out because their keys end with a session.
	Ephemeral uint64 `json:",omitempty"`
	// MaybeEphemeral is the first key that has got a permanent copy, although it may end with its session.
	MaybeEphemeral string `json:",omitempty"`
	// LostTTLs is the number of keys that have lost their TTL, and FirstLostTTL is the first of them.
	LostTTLs     uint64 `json:",omitempty"`
	FirstLostTTL string `json:",omitempty"`
	// ChangedTTL is the first existing, unlocked key that has been given a TTL, or a different one.
	ChangedTTL string `json:",omitempty"`
	// ExpiringLock is the first locked key that has been given a TTL.
	ExpiringLock string `json:",omitempty"`
	// OverwrittenLock is the first locked key whose value or flags have been replaced.
	OverwrittenLock string `json:",omitempty"`
	// Unchecked is set if the node has failed to read some keys, so that the notes may be incomplete.
	Unchecked bool `json:",omitempty"`
}

// Add adds the notes on later records.
func (n *ImportNotes) Add(later ImportNotes) {
	n.Ephemeral += later.Ephemeral
	n.MaybeEphemeral = cmp.Or(n.MaybeEphemeral, later.MaybeEphemeral)
	n.LostTTLs += later.LostTTLs
	n.FirstLostTTL = cmp.Or(n.FirstLostTTL, later.FirstLostTTL)
	n.ChangedTTL = cmp.Or(n.ChangedTTL, later.ChangedTTL)
	n.ExpiringLock = cmp.Or(n.ExpiringLock, later.ExpiringLock)
	n.OverwrittenLock = cmp.Or(n.OverwrittenLock, later.OverwrittenLock)
	n.Unchecked = n.Unchecked || later.Unchecked
}
