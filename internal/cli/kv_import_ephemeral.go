package cli

import (
	"iter"
	"sync/atomic"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

// maybeEphemeralCheck finds the records of an import that have client.Pair.MaybeEphemeral set.
type maybeEphemeralCheck struct {
	refuse bool                   // the import stops before such a record
	first  atomic.Pointer[string] // the first such key that was passed on
}

func (c *maybeEphemeralCheck) watch(pairs iter.Seq2[client.Pair, error]) iter.Seq2[client.Pair, error] {
	return func(yield func(client.Pair, error) bool) {
		for p, err := range pairs {
			switch {
			case err != nil || !p.MaybeEphemeral:
			case c.refuse:
				err = maybeEphemeralError(p.Key)
			default:
				c.first.CompareAndSwap(nil, new(p.Key))
			}
			if !yield(p, err) {
				return
			}
		}
	}
}

func maybeEphemeralError(key string) error {
	return problem.New("run holdfast kv export at a voter or learner of the cluster that owns the key, or confirm with --force", "%q may end with its session, but an imported copy is permanent", key)
}
