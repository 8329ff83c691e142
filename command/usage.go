package command

import (
	"cmp"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash/maphash"
	"strings"
)

// Owner identifies the token or login subject to which the use of shared resources is charged. It is
// the last six bytes of an accessor ID, which all logins of a subject have in common; see UUID.OfWorkload.
// The zero value stands for the cluster itself, and for all clients while ACLs are off.
type Owner uint64

// Owner returns the owner of the token with this accessor ID.
func (id UUID) Owner() Owner {
	return Owner(binary.BigEndian.Uint64(id[8:]) & (1<<(8*(len(id)-workloadOffset)) - 1))
}

// Team returns the owner whose share o uses. All tokens with the same root prefix have one share, so that a team
// gains nothing by having many tokens. A root with {site} stands for many teams, and is disregarded.
func (o Owner) Team(root string) Owner {
	if root == "" || HasSitePlaceholder(root) {
		return o
	}
	return Owner(maphash.String(teamSeed, root)) | 1<<63
}

// teamSeed may differ between processes, because teams are neither stored nor sent.
var teamSeed = maphash.MakeSeed()

// OwnerOf returns the owner of an encoded Author, which may be empty.
func OwnerOf(author []byte) Owner {
	if size := len(UUID{}); len(author) <= size || int(author[0]) != size {
		return 0
	}
	return UUID(author[1:]).Owner()
}

// OwnerInfo describes an Owner to an operator.
type OwnerInfo struct {
	// AccessorID and Description belong to the owner's token, or to one of its logins. They are empty for a whole team.
	AccessorID  UUID   `json:",omitzero"`
	Description string `json:",omitempty"`
	Root        string `json:",omitempty"`
}

// String returns a name that is the same for all logins of a subject.
func (o OwnerInfo) String() string {
	if o.AccessorID == (UUID{}) {
		return cmp.Or(strings.ToValidUTF8(o.Root, "?"), "no token")
	}
	name := o.Description
	if subject, ok := strings.CutPrefix(name, LoginDescription+" as "); ok {
		name, _, _ = strings.Cut(strings.TrimPrefix(subject, `"`), `"`)
	}
	name = strings.ToValidUTF8(fmt.Sprintf("%.64s %.64s", o.Root, name), "?")
	return fmt.Sprintf("%s (%012x)", cmp.Or(strings.TrimSpace(name), "token"), o.AccessorID.Owner())
}

// LoginDescription begins the description of each token that a login has created.
const LoginDescription = "token created via login"

// StoredToken holds the fields of a token's setting that decide whom it is charged to.
type StoredToken struct {
	Accessor                      UUID
	Description, AuthMethod, Root string
}

// TokenOf returns the token that a setting stores, or nil if it stores none.
func TokenOf(name string, value []byte) (t *StoredToken) {
	if !strings.HasPrefix(name, SettingsOfSecrets) || json.Unmarshal(value, &t) != nil {
		return nil
	}
	return t
}

// Resource is something that the whole cluster shares, and that the leader accounts for.
type Resource uint8

// The shared resources of the cluster, which are all measured in bytes.
const (
	ResourceResults  Resource = iota // the results of writes with idempotency keys
	ResourceSessions                 // sessions, and their places in the queues of locks
	ResourceLogins                   // tokens from logins
	ResourceWrites                   // writes that wait to be committed
	ResourceHistory                  // changes that are younger than Retention.Age
	NumResources
)

// String returns the name of the resource in the API and the metrics.
func (r Resource) String() string {
	return [NumResources]string{"idempotency", "sessions", "logins", "write-queue", "history"}[r]
}

// Charge is a change in the use of a resource. Its Author and Key are valid only during the call that receives it.
type Charge struct {
	Resource Resource
	Author   []byte // encoded
	Bytes    int64  // negative if the resource was freed
	// Token replaces Author for ResourceLogins. Other tokens are passed too, because their roots define the teams.
	Token *StoredToken
	// Root is that of a session, which may outlive the token that tells its team.
	Root string
	// The remaining fields are set for ResourceHistory. Key is empty unless a user's key has changed, and
	// Written is then the size of that key and its value, or 0 for a delete.
	Revision uint64
	Stamp    Stamp
	Key      string
	Written  int64
}

// ScarceAt is the fraction of a shared resource above which its largest users are held back.
const ScarceAt = 0.8

// Usage reports who uses the shared resources.
type Usage struct {
	Resources []ResourceUsage
	// Clients lists the owners whose recent requests have cost the most, in that order.
	Clients []ClientUsage
	// Missing names the members that did not report.
	Missing []string `json:",omitempty"`
}

// ResourceUsage is the use of one shared resource.
type ResourceUsage struct {
	Name string
	// Node is empty if the whole cluster shares the resource.
	Node string `json:",omitempty"`
	// Unit is "bytes", or empty if the resource is counted.
	Unit           string `json:",omitempty"`
	Used, Capacity int64
	// Owners lists the largest users, in that order.
	Owners []OwnerUsage
}

// Ratio returns the fraction of the resource that is in use.
func (r *ResourceUsage) Ratio() float64 { return float64(r.Used) / float64(max(r.Capacity, 1)) }

// Largest returns the name of the largest user, which is the prefix for an hourly quota, and its part.
func (r *ResourceUsage) Largest() (name string, used int64) {
	if len(r.Owners) > 0 {
		return r.Owners[0].String(), r.Owners[0].Used
	}
	_, prefix, _ := strings.Cut(r.Name, HourlyQuota)
	return prefix, r.Used
}

// OwnerUsage is one owner's or one team's part of a resource.
type OwnerUsage struct {
	OwnerInfo
	Used int64
	// Members lists the largest owners in a team that has several, if they are known.
	Members []OwnerUsage `json:",omitempty"`
}

// ClientUsage holds an owner's recent rates per second.
type ClientUsage struct {
	OwnerInfo
	Requests float64
	// Cost is measured in ordinary requests. Delayed counts waits for other teams, and Rejected the
	// requests that exceeded a rate, a quota or a share.
	Cost, Delayed, Rejected float64
}

const (
	// HourlyQuota begins the ResourceUsage.Name of a limit on the bytes per hour, and is followed by the prefix.
	HourlyQuota = "hourly-quota:"

	// OverShareRemedy and HourlyQuotaRemedy replace the hints of those errors.
	OverShareRemedy   = "use less of it, or retry later; an operator can see its users with holdfast top"
	HourlyQuotaRemedy = "wait until earlier writes are an hour old, or have an operator raise the quota"
)

// ShareExceeded returns the error for an owner that has no room left in r. It uses codes that all releases know.
func ShareExceeded(r Resource, used, capacity int64) *Error {
	code := ErrBusy
	switch r {
	case ResourceResults:
		code = ErrOnceFull
	case ResourceSessions, ResourceLogins:
		code = ErrQuotaExceeded
	}
	return code.With("%s of the resource %q (%d of %d bytes), and nothing was written", OverShare, r, used, capacity).Because(ReasonOverShare)
}

// ErrHistoryShare is like the result of ShareExceeded for ResourceHistory.
var ErrHistoryShare = ErrBusy.With("%s of recent history, and nothing was written", OverShare).Because(ReasonOverShare)

// IsWriteDelayed reports whether the leader has only held back a write, so that it should be proposed again.
func IsWriteDelayed(err error) bool {
	e, ok := errors.AsType[*Error](err)
	return ok && e.Code == ErrBusy.Code && e.Reason == ReasonOverShare
}
