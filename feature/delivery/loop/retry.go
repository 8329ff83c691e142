package loop

import (
	"math"
	"time"
)

// pauses is a series of growing pauses.
type pauses struct {
	first, longest time.Duration
	factor         float64
}

var (
	checkPauses      = pauses{5 * time.Second, 5 * time.Minute, 2}   // for a version that the program never got
	reloadPauses     = pauses{10 * time.Second, 15 * time.Minute, 2} // for reloading a program that is down
	outagePauses     = pauses{time.Minute, time.Hour, 2}             // for an undone version, which may be the cure
	disturbingPauses = pauses{30 * time.Second, 12 * time.Hour, 8}   // for an undone version while the program works
	excusedPauses    = pauses{30 * time.Second, 12 * time.Hour, 2}   // the same if its failure was no evidence against it
)

// over reports whether the pause that follows n others has ended. The clock may have been set back.
func (p pauses) over(n int, since, now time.Time) bool {
	return now.Sub(since).Abs().Seconds() >= min(p.first.Seconds()*math.Pow(p.factor, float64(n)), p.longest.Seconds())
}

func (s State[T]) rejects(id string) bool {
	return s.Rejected.Evidence != notUndone && s.Rejected.ID == id
}

// Retry reports whether the identified version has failed here, and whether its next attempt is due. The caller
// then confirms the version with the leader, because it may have been rolled back, and offers it with Event.Retry.
func (s State[T]) Retry(p Policy, id string, now time.Time) (failed, due bool) {
	switch r := s.Rejected; {
	case s.run.refusal != nil && s.Refused.ID == id:
		return true, checkPauses.over(s.Refused.Probes, s.Refused.At, now)
	case !s.rejects(id):
		return false, false
	case s.run.unhealthy != nil:
		return true, outagePauses.over(r.Probes, r.At, now)
	case p.Monitors && s.run.health != well && s.Current.ID != "":
		return true, false
	case r.Evidence == recovered && r.Retries == 0:
		return true, true
	case r.Excused:
		return true, excusedPauses.over(r.Retries, r.At, now)
	default:
		return true, disturbingPauses.over(r.Retries, r.At, now)
	}
}
