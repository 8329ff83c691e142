package loop

import (
	"fmt"
	"maps"
)

// Indexes identifies a version by the index at which each prefix was read. It is not modified once it is in use.
type Indexes map[string]uint64

// NoVersion is the index at which an excused failure is reported. It precedes the writes of every rollout, so the
// site shows as failing, and yet no rollout takes that for a failure of its version.
const NoVersion = 1

func (x Indexes) withoutVersion() Indexes {
	x = maps.Clone(x)
	for prefix := range x {
		x[prefix] = NoVersion
	}
	return x
}

// Unexcused returns the indexes at which to report a failure that is not excused. They differ from x only
// in a cluster that has never had a key, whose prefixes are all read at NoVersion.
func (x Indexes) Unexcused() Indexes {
	x = maps.Clone(x)
	for prefix, index := range x {
		x[prefix] = max(index, NoVersion+1)
	}
	return x
}

// Report is the result for the newest version. It is zero while there is nothing to tell.
type Report struct {
	// Applied is set if the program works with the version. With a health check, that has only just succeeded.
	Applied bool
	Failure error
	// Excused is set if Failure is no evidence against the version, because the program was not healthy before it.
	Excused bool
}

// Report returns the result to tell the cluster after Next has returned Wait or Restore.
func (s State[T]) Report(p Policy) Report {
	switch r := s.run; {
	case r.offer.Kind == Held && r.unhealthy != nil:
		return Report{Failure: fmt.Errorf("%w; %w", r.unhealthy, r.offer.Err), Excused: true}
	case r.offer.Err != nil:
		return Report{Failure: r.offer.Err}
	case r.refusal != nil:
		return Report{Failure: r.refusal, Excused: s.Refused.Excused}
	case s.rejects(r.offer.Version.ID):
		err := fmt.Errorf("going back to the last good version until the next attempt, because %s", s.Rejected.Reason)
		if r.unhealthy != nil {
			err = fmt.Errorf("%w; the earlier version fails too: %w", err, r.unhealthy)
		}
		return Report{Failure: err, Excused: s.Rejected.Excused}
	case r.unhealthy != nil:
		return Report{Failure: r.unhealthy, Excused: r.excused}
	default:
		offerIsCurrent := r.offer.Kind == Offered && r.offer.Version.ID == s.Current.ID
		return Report{Applied: s.Step == Settled && offerIsCurrent && (r.verified || !p.Monitors)}
	}
}
