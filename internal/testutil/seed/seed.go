// Package seed is the source of the random choices of tests. They all follow from the environment
// variable HOLDFAST_SEED, which is 1 by default.
package seed

import (
	"cmp"
	"fmt"
	"hash/crc32"
	"iter"
	"math/rand/v2"
	"os"
	"strconv"
	"sync"
	"testing"
)

// Variable is the name of the environment variable that holds the seed.
const Variable = "HOLDFAST_SEED"

// Value returns the seed of this run. It panics if the variable is not a number.
func Value() uint64 {
	text := cmp.Or(os.Getenv(Variable), "1")
	n, err := strconv.ParseUint(text, 10, 64)
	if err != nil {
		panic(fmt.Sprintf("%s must be a whole number that is not negative, but is %q", Variable, text))
	}
	return n
}

// Series returns n consecutive seeds, starting with the seed of this run.
func Series(n uint64) iter.Seq[uint64] {
	return func(yield func(uint64) bool) {
		for i := range n {
			if !yield(Value() + i) {
				return
			}
		}
	}
}

// Rand returns a generator that depends only on the seed and the test's name, so a test makes the
// same choices whichever tests run beside it. The generator is safe for concurrent use.
func Rand(t testing.TB) *rand.Rand {
	name := crc32.ChecksumIEEE([]byte(t.Name()))
	return rand.New(&lockedSource{source: rand.NewPCG(Value(), uint64(name))})
}

type lockedSource struct {
	mu     sync.Mutex
	source rand.Source
}

func (s *lockedSource) Uint64() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.source.Uint64()
}
