package retry

import "regexp"

// Repeats remembers the errors of a retry loop, so that each is logged once. A broken link produces a
// few errors in turn, each time with another local port. The zero value is ready to use.
type Repeats struct{ seen map[string]bool }

// maxRepeats is the number of different errors after which Repeats forgets them.
const maxRepeats = 64

var localPort = regexp.MustCompile(`:\d+->`)

// IsNew records err, and reports whether it differs from the earlier errors.
func (r *Repeats) IsNew(err error) bool {
	text := localPort.ReplaceAllString(err.Error(), "->")
	if r.seen[text] {
		return false
	}
	if r.seen == nil || len(r.seen) == maxRepeats {
		r.seen = map[string]bool{}
	}
	r.seen[text] = true
	return true
}
