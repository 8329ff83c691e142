package command

import (
	"cmp"
	"slices"
	"time"
)

// Authorities is the leader's record of the CAs that the cluster has made from its secrets. It holds their fingerprints.
type Authorities struct {
	// Trusted begins with the CA that signs.
	Trusted []string
	// Removed holds the CAs that were trusted before, the oldest first.
	Removed []string `json:",omitempty"`
	// Original is the oldest CA of the first record. It has signed the join tokens of earlier releases, which name none.
	Original string
	// Finished is when all nodes had reported that they trust none of Removed. It is zero until then.
	Finished time.Time `json:",omitzero"`
}

// Trusting returns the record after the leader has changed to the given CAs, of which there must be at least one.
func (a Authorities) Trusting(trusted []string) Authorities {
	next := Authorities{Trusted: trusted, Original: cmp.Or(a.Original, trusted[len(trusted)-1]), Finished: a.Finished}
	for _, ca := range slices.Concat(a.Removed, a.Trusted) {
		if slices.Contains(trusted, ca) {
			continue
		}
		next.Removed = append(next.Removed, ca)
		if !a.HasRemoved(ca) {
			next.Finished = time.Time{}
		}
	}
	return next
}

// HasRemoved reports whether Removed has a CA.
func (a Authorities) HasRemoved(ca string) bool { return slices.Contains(a.Removed, ca) }
