package command

import (
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/holdfast-db/holdfast/command/siterules"
)

// MaxQuotas is the maximum number of quotas. The state machine enforces it, so changing it needs a
// new protocol version.
const MaxQuotas = 1000

// QuotaLimits limits the keys under a prefix. A limit of 0 means that there is none.
type QuotaLimits struct {
	MaxKeys uint64
	// MaxBytes limits the total size of the keys and their current values.
	MaxBytes uint64
	// MaxBytesPerHour limits the size of the keys and values that are written within an hour. The leader
	// enforces it, and it needs ProtocolFleets.
	MaxBytesPerHour uint64 `json:",omitempty"`
}

// QuotaUsage is the number of keys under a prefix, and the total size of these keys and their values.
type QuotaUsage struct{ Keys, Bytes uint64 }

// Quota is a quota with its current usage. A key counts toward every quota whose prefix it starts with.
type Quota struct {
	Prefix string
	// PerSite is set if {site} in Prefix stands for the name of any site. Each site then has an
	// allowance with these limits, and the quota has no usage of its own.
	PerSite bool `json:",omitempty"`
	// From and Site are set if this is the allowance of a site. From is the prefix of the per-site quota.
	From string `json:",omitempty"`
	Site string `json:",omitempty"`
	QuotaLimits
	QuotaUsage
	// ModifyIndex is the revision at which the limits last changed. It is 0 for an allowance.
	ModifyIndex uint64 `json:",omitempty"`
}

// ValidatePerSiteQuota returns an error unless prefix has exactly one {site}, followed by a slash.
func ValidatePerSiteQuota(prefix string) error {
	switch _, after, _ := strings.Cut(prefix, SitePlaceholder); {
	case siterules.HasSitePlaceholder(after):
		return fmt.Errorf("the prefix %.80q has %s more than once", prefix, SitePlaceholder)
	case !strings.HasPrefix(after, "/"):
		return fmt.Errorf("in the prefix %.80q, a slash must follow %s", prefix, SitePlaceholder)
	}
	return nil
}

// AllowanceOf returns the prefix and the site of the allowance that a key counts toward, given the
// prefix of a per-site quota. ok is false if the key is outside of that quota. The state machine
// depends on the result, so changing it, or siterules.NamePattern, needs a new protocol version.
func AllowanceOf(perSite, key string) (prefix, site string, ok bool) {
	before, after, _ := strings.Cut(perSite, SitePlaceholder)
	rest, ok := strings.CutPrefix(key, before)
	site, _, _ = strings.Cut(rest, "/")
	if !ok || !strings.HasPrefix(rest[len(site):], after) || !siterules.NamePattern.MatchString(site) {
		return "", "", false
	}
	return key[:len(before)+len(site)+len(after)], site, true
}

// Used returns the fraction of the quota that is in use, by the limit that is closer. It exceeds 1 if
// the limit was set below the usage.
func (q *Quota) Used() (fraction float64) {
	if q.MaxKeys > 0 {
		fraction = float64(q.Keys) / float64(q.MaxKeys)
	}
	if q.MaxBytes > 0 {
		fraction = max(fraction, float64(q.Bytes)/float64(q.MaxBytes))
	}
	return fraction
}

// Refusal returns the error for a write that would raise the usage to after, or nil if the quota
// allows that. A write that adds nothing is allowed even above the limit.
func (q *Quota) Refusal(after QuotaUsage) *Error {
	refuse := func(limit, used, wanted uint64, unit string) *Error {
		return ErrQuotaExceeded.With("%s is limited to %d %s; it has %d, and the write would add %d", Quote(q.Prefix), limit, unit, used, wanted-used)
	}
	switch {
	case q.MaxKeys > 0 && after.Keys > max(q.MaxKeys, q.Keys):
		return refuse(q.MaxKeys, q.Keys, after.Keys, "keys")
	case q.MaxBytes > 0 && after.Bytes > max(q.MaxBytes, q.Bytes):
		return refuse(q.MaxBytes, q.Bytes, after.Bytes, "bytes")
	}
	return nil
}

// ExceededQuota returns the prefix of the quota that err names, if err comes from [Quota.Refusal].
func ExceededQuota(err error) (prefix string, ok bool) {
	e, ok := errors.AsType[*Error](err)
	if !ok || e.Code != ErrQuotaExceeded.Code {
		return "", false
	}
	quoted, _ := strconv.QuotedPrefix(e.Detail) // Unquote fails too if this does
	prefix, err = strconv.Unquote(quoted)
	return prefix, err == nil
}

// QuotaSet creates or replaces the quota of a prefix, or removes it if both limits are 0. The result is
// not OK if there is no quota to remove, if CAS does not match, or if the cluster would have more than MaxQuotas.
type QuotaSet struct {
	Prefix string
	Limits QuotaLimits
	// PerSite makes {site} in Prefix a placeholder. Without it, as in the entries of earlier versions,
	// that text is matched literally.
	PerSite bool `json:",omitempty"`
	// CAS, if set, is the ModifyIndex that the quota must have. 0 means that it must not exist.
	CAS *uint64 `json:",omitempty"`
}

// Kind implements Command.
func (*QuotaSet) Kind() Kind { return KindQuotaSet }

func (c *QuotaSet) append(b []byte) []byte { return appendJSON(b, c) }
