package command

import (
	"slices"
	"time"
)

// Authorities is the leader's record of the CAs that the cluster has made from its secrets. It holds their fingerprints.
type Authorities struct {
	// Trusted begins with the CA that signs.
	Trusted []string
	// Removed holds the CAs that were trusted before, the oldest first.
	Removed []string `json:",omitempty"`
	// Finished is when all nodes had reported that they trust none of Removed. It is zero until then.
	Finished time.Time `json:",omitzero"`
}

// Trusting returns the record after the leader has changed to the given CAs.
func (a Authorities) Trusting(trusted []string) Authorities {
	next := Authorities{Trusted: trusted, Finished: a.Finished}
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

// SignerOf returns the CA of a join token, or "" if it is unknown. Earlier releases did not record it, so
// their tokens are from the oldest CA.
func (a Authorities) SignerOf(t JoinTokenRecord) string {
	switch {
	case t.Authority != "" || len(a.Trusted) == 0:
		return t.Authority
	case len(a.Removed) > 0:
		return a.Removed[0]
	}
	return a.Trusted[len(a.Trusted)-1]
}
