package ledger

import (
	"encoding/json"
	"iter"
	"math"
	"strings"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/fair"
)

// Quotas holds the limits on the bytes that are written per hour.
type Quotas struct {
	limited []command.Quota
	// fixed holds the prefixes of all ordinary quotas, each of which replaces an allowance with that prefix.
	fixed map[string]bool
}

// ReadQuotas returns the hourly limits in v.
func ReadQuotas(v command.View) (*Quotas, error) {
	q := &Quotas{fixed: map[string]bool{}}
	err := v.Settings(command.SettingsOfQuotas, "", func(s command.Setting) bool {
		one := command.Quota{Prefix: strings.Clone(s.Name[len(command.SettingsOfQuotas):])}
		if json.Unmarshal(s.Value, &one) == nil && one.MaxBytesPerHour > 0 { // the state machine reports an invalid one
			q.limited = append(q.limited, one)
		}
		q.fixed[one.Prefix] = !one.PerSite
		return true
	})
	return q, err
}

// Any reports whether there is an hourly limit.
func (q *Quotas) Any() bool { return len(q.limited) > 0 }

// containing iterates over the prefixes and limits of the quotas and allowances that contain key.
func (q *Quotas) containing(key string) iter.Seq2[string, int64] {
	return func(yield func(string, int64) bool) {
		for i := range q.limited {
			one := &q.limited[i]
			prefix, ok := one.Prefix, strings.HasPrefix(key, one.Prefix)
			if one.PerSite {
				prefix, _, ok = command.AllowanceOf(one.Prefix, key)
				prefix, ok = strings.Clone(prefix), ok && !q.fixed[prefix]
			}
			if ok && !yield(prefix, int64(min(one.MaxBytesPerHour, math.MaxInt64))) {
				return
			}
		}
	}
}

// limitOf returns the limit of the quota or allowance with exactly the given prefix, or 0 if it has none.
func (q *Quotas) limitOf(prefix string) int64 {
	for found, limit := range q.containing(prefix) {
		if found == prefix {
			return limit
		}
	}
	return 0
}

// Add charges n bytes that are written to key to each quota that contains it.
func (q *Quotas) Add(to *fair.Pool[string], key string, n int) {
	for prefix := range q.containing(key) {
		to.Add(prefix, int64(n))
	}
}
