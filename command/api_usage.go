package command

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"hash/maphash"
	"strings"

	"github.com/holdfast-db/holdfast/command/siterules"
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
	if root == "" || siterules.HasSitePlaceholder(root) {
		return o
	}
	return Owner(maphash.String(teamSeed, root)) | 1<<63
}

// teamSeed may differ between processes, because teams are neither stored nor sent.
var teamSeed = maphash.MakeSeed()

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

// ErrHistoryShare is like the result of accounting.ShareExceeded for accounting.ResourceHistory.
var ErrHistoryShare = ErrBusy.With("%s of recent history, and nothing was written", OverShare).Because(ReasonOverShare)
