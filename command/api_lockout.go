package command

import (
	"slices"
	"time"
)

// A Lockout invalidates the certificates and join tokens that a host or a whole site held at a point in time.
// Credentials issued later are valid, so a replacement can join while the lockout stays in force.
type Lockout struct {
	Site string
	// Node is the name of the host's node. It is empty if the whole site is locked out.
	Node string `json:",omitempty"`
	// Time is when the lockout was made. Each lockout has a later time than those before it.
	Time time.Time
	// Removed holds the IDs of the members and edges that the lockout removed.
	Removed []string `json:",omitempty"`
	// Kept holds the IDs of the site's other members and edges, whose certificates remain valid.
	Kept []string `json:",omitempty"`
	// Spared holds, by node name, the time of a lockout that a recovery has lost. Certificates that the cluster's
	// CA has issued for the name since then belong to a replacement, and remain valid.
	Spared map[string]time.Time `json:",omitempty"`
	// Tentative is set unless the operator has forced a lockout by name or site. See MayCoverReplacement.
	Tentative bool `json:",omitempty"`
	// ExposedCAs holds the fingerprints of the CAs whose cluster secret a removed member probably had.
	ExposedCAs []string `json:",omitempty"`
}

// Exposes reports whether a locked-out host can issue itself certificates of the CA with the given fingerprint.
func (l Lockout) Exposes(ca string) bool { return slices.Contains(l.ExposedCAs, ca) }

// Name returns "SITE" or "SITE/NODE".
func (l Lockout) Name() string {
	if l.Node == "" {
		return l.Site
	}
	return l.Site + "/" + l.Node
}

// LockoutSetting returns the setting that holds the lockout with the given Name.
func LockoutSetting(name string) string { return FitSettingName(SettingsOfLockouts, name) }

// Enrollment describes where a node's certificate comes from.
type Enrollment struct {
	// Automatic is true if the cluster's own CA issued the certificate.
	Automatic bool
	// Cleared decides which lockouts apply to the certificate: only lockouts made after this time
	// do. The cluster's CA sets it to the time of the latest lockout that the issuing node had
	// checked. So a host cannot escape a lockout by renewing its certificate at a node that has not
	// received the lockout yet. For a certificate from another CA, Cleared is the start of its
	// validity.
	Cleared time.Time
	// Predecessor is set if a node obtained this certificate by presenting the certificate of a
	// member with a different node ID. It identifies that member.
	Predecessor string
	// Token is the ID of the join token with which the certificate was first obtained. Renewals
	// keep it until the node is a member or a registered edge.
	Token string
}

// Covers reports whether the lockout invalidates a certificate.
func (l Lockout) Covers(c Credential, e Enrollment) bool {
	switch {
	case c.Site != l.Site:
		return false
	case slices.Contains(l.Removed, c.Node) || slices.Contains(l.Removed, e.Predecessor):
		// The lockout removed this member, and IDs are never reused, so even a newer certificate is
		// invalid. Such a certificate can exist in a rebuilt cluster, which does not know that the
		// ID was removed and may have renewed the certificate before a restore brought the lockout
		// back.
		return true
	case !e.Cleared.Before(l.Time):
		return false
	case l.Node == "" || c.Node == l.Node:
		return true
	}
	if since := l.Spared[NameOfID(c.Node)]; !since.IsZero() && !e.Cleared.IsZero() && !e.Cleared.Before(since) {
		return false
	}
	// The locked-out host may have used a join token to obtain certificates under any name. So the
	// lockout also covers the site's other certificates from the cluster's CA, except those of the
	// nodes in l.Kept.
	return e.Automatic && !slices.Contains(l.Kept, c.Node) && !slices.Contains(l.Kept, e.Predecessor)
}

// MayCoverReplacement reports whether a certificate that l covers may belong to a replacement that a recovery has lost: l has
// not removed the node, and the certificate follows a lockout that is missing from all. Such a node is rejected, but keeps its data.
func (l Lockout) MayCoverReplacement(c Credential, e Enrollment, all []Lockout) bool {
	followsLockout := e.Automatic && !e.Cleared.IsZero()
	removed := slices.Contains(l.Removed, c.Node) || slices.Contains(l.Removed, e.Predecessor)
	return l.Tentative && followsLockout && !removed && !slices.ContainsFunc(all, func(known Lockout) bool { return known.Time.Equal(e.Cleared) })
}

// LockoutRequest names the host or the site to lock out.
type LockoutRequest struct {
	// Site may be empty if Node is a member or an edge.
	Site string `json:",omitempty"`
	// Node is the name or ID of a node. If it is empty, the whole site is locked out.
	Node string `json:",omitempty"`
	// Force records the lockout even if no member or edge matches.
	Force bool `json:",omitempty"`
}

// LockoutResult describes a lockout that is in force, and what it does not protect against.
type LockoutResult struct {
	Lockout
	// Gaps lists the ways in which the host can still get into the cluster, each with its remedy.
	Gaps []string `json:",omitempty"`
	// Warnings lists risks that the cluster cannot assess.
	Warnings []string `json:",omitempty"`
}

// JoinTokenRecord is what the cluster stores about a join token. It does not contain the token's signature, so it
// cannot be used to join.
type JoinTokenRecord struct {
	ID        string
	Site      string
	Role      Role
	Issued    time.Time `json:",omitzero"`
	Expires   time.Time
	SingleUse bool `json:",omitempty"`
	Revoked   bool `json:",omitempty"`
	// Authority is the fingerprint of the token's CA. Void is set in a list if the cluster does not trust that CA.
	Authority string `json:",omitempty"`
	Void      bool   `json:",omitempty"`
	// UsedBy is the ID of the node that used a single-use token, and UsedKey the hash of its public key. The same key
	// may use the token again, because the response to its first request may have been lost.
	UsedBy  string `json:",omitempty"`
	UsedKey string `json:",omitempty"`
	// Kept holds the IDs of the site's members and edges at the time of the revocation, whose certificates remain valid.
	Kept []string `json:",omitempty"`
}

// IsUsable reports whether a new node can still join with a token from a list.
func (t JoinTokenRecord) IsUsable(now time.Time) bool {
	return !t.Revoked && !t.Void && t.UsedBy == "" && now.Before(t.Expires)
}

// Covers reports whether the token's revocation invalidates a certificate. A node that has missed the revocation still
// issues certificates for the token, so only the nodes that had already joined are exempt.
func (t JoinTokenRecord) Covers(c Credential, e Enrollment) bool {
	return t.Revoked && e.Token == t.ID && !slices.Contains(t.Kept, c.Node) && !slices.Contains(t.Kept, e.Predecessor)
}

// RevokedBy returns the lockout that invalidates the token, if any. The cluster cannot know which tokens a host held,
// so a lockout invalidates all earlier tokens for its site.
func (t JoinTokenRecord) RevokedBy(lockouts []Lockout) (Lockout, bool) {
	for _, l := range lockouts {
		if l.Site == t.Site && !t.Issued.After(l.Time) {
			return l, true
		}
	}
	return Lockout{}, false
}

// Lockouts returns the lockouts in a view, ordered by name.
func Lockouts(v View) ([]Lockout, error) { return ReadJSONSettings[Lockout](v, SettingsOfLockouts) }

// JoinTokenRecords returns the join tokens in a view, ordered by ID.
func JoinTokenRecords(v View) ([]JoinTokenRecord, error) {
	return ReadJSONSettings[JoinTokenRecord](v, SettingsOfJoinTokens)
}

// UnconfirmedError is a permanent error, such as ErrRemoved, reported by a peer with a learner's certificate. It has no
// Unwrap method, so that errors.Is does not match it and a learner cannot make another node stop or reset itself.
type UnconfirmedError struct{ Claim error }

// Error implements error.
func (e *UnconfirmedError) Error() string {
	return "according to a node that is not a voter: " + e.Claim.Error()
}
