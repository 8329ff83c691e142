package retry

import (
	"iter"
	"slices"
)

// Candidates yields each element of ranked once, best first. It calls ranked again after every attempt,
// so that a peer that has just become reachable does not wait for the timeouts of all others. A candidate
// that has been tried gets one more turn if it rises to the top.
func Candidates(ranked func() []string) iter.Seq[string] {
	return func(yield func(string) bool) {
		tried, wasBest := map[string]bool{}, map[string]bool{}
		for {
			list := ranked()
			if len(list) > 0 && !wasBest[list[0]] {
				wasBest[list[0]], tried[list[0]] = true, false
			}
			i := slices.IndexFunc(list, func(c string) bool { return !tried[c] })
			if i < 0 || !yield(list[i]) {
				return
			}
			tried[list[i]] = true
		}
	}
}
