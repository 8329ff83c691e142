// Package fair keeps one client from using up a bounded resource.
//
// One rule, [Limit], applies to everything that can be held. A [Pool] counts what each owner holds, and
// a [Semaphore] makes owners wait for it. Without ACLs there are no owners, and only the capacity applies.
package fair

import (
	"iter"
	"maps"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/accounting"
)

// Limit returns the most that one owner may hold of a resource, if total is in use including that.
//
// Up to accounting.ScarceAt there is no limit. From there it falls with the square of the free part. So a lone
// owner stops at 82%, the largest owner always stops first, and many large ones still leave room for small ones.
func Limit(capacity, total int64) int64 {
	free := min(max(float64(capacity-total), 0)/(float64(capacity)*(1-accounting.ScarceAt)), 1)
	return int64(float64(capacity) * free * free)
}

// User is the client or team on whose behalf a resource is taken.
type User struct {
	command.Owner
	Administrator bool
}

// UserOf returns the user of a write, whose author may be nil.
func UserOf(a *command.Author) User {
	if a == nil {
		return User{}
	}
	return User{a.Accessor.Owner(), a.Administrator}
}

// Exempt reports whether u is only counted, and never held back.
func (u User) Exempt() bool { return u.Administrator || u.Owner == 0 }

// Pool counts how much of a resource each key uses. The zero value is empty. It is not safe for concurrent use.
type Pool[K comparable] struct {
	used  map[K]int64
	total int64
}

// Add charges n to k, or releases -n.
func (p *Pool[K]) Add(k K, n int64) {
	if n == 0 {
		return
	}
	if p.used == nil {
		p.used = map[K]int64{}
	}
	p.total += n
	if n += p.used[k]; n == 0 {
		delete(p.used, k)
	} else {
		p.used[k] = n
	}
}

// Merge adds the contents of o, multiplied by sign.
func (p *Pool[K]) Merge(o *Pool[K], sign int64) {
	for k, n := range o.used {
		p.Add(k, sign*n)
	}
}

// Of returns the amount that k uses.
func (p *Pool[K]) Of(k K) int64 { return p.used[k] }

// Total returns the amount that all keys use.
func (p *Pool[K]) Total() int64 { return p.total }

// All iterates over the keys that use anything.
func (p *Pool[K]) All() iter.Seq2[K, int64] { return maps.All(p.used) }

// Allows reports whether k stays within the Limit if it takes n more.
func (p *Pool[K]) Allows(k K, n, capacity int64) bool {
	return p.used[k]+n <= Limit(capacity, p.total+n)
}

// Holdings is a resource of a node, or a part of one.
type Holdings interface {
	// InUse returns a copy of the amounts that are taken, and the capacity.
	InUse() (held Pool[command.Owner], capacity int64)
}
