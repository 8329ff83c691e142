package command

import (
	"errors"
	"strconv"
)

// LevelQuotas is the lowest command level that supports quotas, and the rate limits of tokens.
const LevelQuotas = 7

// SettingsOfQuotas holds the QuotaLimits of each quota, as JSON, under its prefix.
const SettingsOfQuotas = "quota/"

// MaxQuotas is the maximum number of quotas. The state machine enforces it, so changing it needs a
// new command level.
const MaxQuotas = 1000

// QuotaLimits limits the keys under a prefix. A limit of 0 means that there is none.
type QuotaLimits struct {
	MaxKeys uint64
	// MaxBytes limits the total size of the keys and their current values.
	MaxBytes uint64
}

// QuotaUsage is the number of keys under a prefix, and the total size of these keys and their values.
type QuotaUsage struct{ Keys, Bytes uint64 }

// Quota is a quota with its current usage. A key counts toward every quota whose prefix it starts with.
type Quota struct {
	Prefix string
	QuotaLimits
	QuotaUsage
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
		return ErrQuotaExceeded.With("%q is limited to %d %s; it has %d, and the write would add %d", q.Prefix, limit, unit, used, wanted-used)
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
// not OK if there is no quota to remove, or if the cluster would have more than MaxQuotas.
type QuotaSet struct {
	Prefix string
	Limits QuotaLimits
}

// Kind implements Command.
func (*QuotaSet) Kind() Kind { return KindQuotaSet }

func (c *QuotaSet) append(b []byte) []byte { return appendJSON(b, c) }
