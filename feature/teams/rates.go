package teams

import (
	"cmp"
	"fmt"
	"maps"
	nethttp "net/http"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/http"
	"github.com/holdfast-db/holdfast/internal/acl"
	"github.com/holdfast-db/holdfast/internal/fair"
)

// bucketLife is the time in which a bucket fills at the lowest rate that a token can have.
const bucketLife = 100 * time.Second

// tokenRates holds the buckets of the ACL tokens that have a rate limit.
type tokenRates struct {
	mu      sync.Mutex
	buckets map[rateKey]*fair.Bucket // guarded by mu
	swept   time.Time                // guarded by mu
}

type rateKey struct {
	group string // the token's rate group, or else its accessor ID
	lane  lane
}

// lane selects one of a token's buckets. A program that exceeds its limit should not lose its locks or its token as well.
type lane uint8

const (
	laneRequests lane = iota
	laneRenewals
	laneKeyRenewals
	laneLogins
)

// take is like fair.Bucket.Take for the bucket with the given key.
func (r *tokenRates) take(key rateKey, rate float64, now time.Time) (wait int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if now.Sub(r.swept) > bucketLife {
		r.swept = now
		maps.DeleteFunc(r.buckets, func(_ rateKey, b *fair.Bucket) bool { return now.Sub(b.Last()) > bucketLife })
	}
	b := r.buckets[key]
	if b == nil {
		if r.buckets == nil {
			r.buckets = map[rateKey]*fair.Bucket{}
		}
		b = &fair.Bucket{}
		r.buckets[key] = b
	}
	return b.Take(rate, now)
}

// CheckRate rejects a request that exceeds the rate limit of its token.
func (a *accounts) CheckRate(x *http.Exchange, route string, now time.Time) error {
	t := x.Identity()
	if t.RateLimit == 0 {
		return nil
	}
	key := rateKey{cmp.Or(t.RateGroup, t.Accessor), laneRequests}
	if route == "/v1/session/renew" {
		key.lane = laneRenewals
	} else if x.Query.Has(http.ParamRenew) && x.Request.Method == nethttp.MethodPut && strings.HasPrefix(route, "/v1/kv") {
		key.lane = laneKeyRenewals
	}
	wait := a.rates.take(key, t.RateLimit, now)
	if wait == 0 {
		return nil
	}
	x.DelayRejection()
	x.SetHeader("Retry-After", strconv.Itoa(wait))
	return &http.Problem{
		Status: nethttp.StatusTooManyRequests, Code: http.CodeTooMany,
		Text: fmt.Sprintf("too many requests with the token with AccessorID '%s'", t.Accessor),
		Hint: fmt.Sprintf("retry later; the token is limited to %g requests per second at each node", t.RateLimit),
	}
}

// AdmitLogin applies the rate limit of a login's subject. Logins have a bucket of their own, so that a
// program can renew its token while it uses all of its rate.
func (a *accounts) AdmitLogin(t *acl.Token) error {
	id := command.ParseUUID(t.Accessor)
	info := cmp.Or(a.meter.Describe(id.Owner()), command.OwnerInfo{AccessorID: id, Description: t.Description})
	account := a.meter.Begin(info)
	if t.RateLimit > 0 && a.rates.take(rateKey{t.RateGroup + strings.Join(t.Sites, ""), laneLogins}, t.RateLimit, time.Now()) > 0 {
		account.Reject()
		return command.ErrTooManyRequests.With("the JWT's subject is limited to %g logins per second; reuse its token", t.RateLimit)
	}
	account.Charge(costOfLogin)
	return nil
}
