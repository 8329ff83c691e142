package hooks

import (
	"errors"
	"fmt"
	"slices"
	"time"
)

const (
	// maxEarlier is the number of versions that are kept besides the current one.
	maxEarlier = 8
	// maxRetries limits how often a version is tried again because health has returned.
	maxRetries = 3
	// A version may be the only one that can bring health back. It is therefore also tried maxProbes times during an
	// outage, after a delay that starts at probeDelay and doubles.
	maxProbes, probeDelay = 10, time.Minute
	// A short outage can get a healthy version undone. It is tried again once the restored version has worked for this long.
	secondChanceDelay = time.Minute
)

// Version is a version of the keys that a program has been given.
type Version[T any] struct {
	// Digest identifies the contents. ID also covers the circumstances that would justify another attempt, such as the hooks.
	Digest, ID string
	// Index is the revision of the keys, and Layers has a digest for each prefix. Both are zero for unknown contents.
	Index  uint64
	Layers []string
	// RolledBack is set if the version has been taken back in the cluster, so that it must not become a fallback.
	RolledBack bool
	// LastResort lifts that ban if there is no other fallback. It is set if the rollback was never applied, and a
	// further change has followed it.
	LastResort bool
	// Saved is the data with which the caller restores the version.
	Saved T
	// Since is the start of the probation, or zero if there is none.
	Since time.Time
	// WasHealthy is set once the version has passed its hooks.
	WasHealthy bool
}

// evidence says how the program has fared since a version was undone.
type evidence int

const (
	notUndone evidence = iota
	awaited            // the restored version has no result yet
	proven             // it has worked at once
	outage             // it fails too
	recovered          // it has failed too, but the program works now
)

// rejection describes the last version that was undone.
type rejection struct {
	ID, Reason      string
	At              time.Time
	Evidence        evidence
	Retries, Probes int
	// WasHealthy is set if the version has passed its hooks in any attempt.
	WasHealthy, HadSecondChance bool
	// HealthySince is the time since which the restored version has worked, or zero if it does not.
	HealthySince time.Time
}

func (r rejection) awaitsSecondChance() bool {
	return r.Evidence == proven && r.WasHealthy && !r.HadSecondChance
}

// History decides which version a program should have. A version that fails during its probation gives way to the last
// one that was healthy. If that fails too, it gives way to the oldest one, and the rejection counts as unproven.
//
// The fields are exported so that a State can store them. A copy is independent, apart from the saved data.
type History[T any] struct {
	Current Version[T]
	// Earlier holds the versions to go back to, oldest first. Only the first can have outlived its probation.
	Earlier []Version[T]
	// Previous is the digest of the version that Current has replaced.
	Previous string
	Rejected rejection
}

// Begin makes next the current version. If revertible is not set, there is nothing to go back to.
func (y *History[T]) Begin(next Version[T], revertible bool) {
	switch y.dropUndoneBy(next); {
	case !revertible:
		y.Earlier = nil
	case y.Current.RolledBack && (len(y.Earlier) > 0 || !y.Current.LastResort):
	case y.Current.WasHealthy || len(y.Earlier) == 0:
		y.Earlier = append(slices.Clone(y.Earlier[max(len(y.Earlier)+1-maxEarlier, 0):]), y.Current)
		if len(y.Earlier) > 1 && !y.Earlier[0].WasHealthy { // The files from before the first version may be no configuration at all.
			y.Earlier = y.Earlier[1:]
		}
	}
	if next.Digest != y.Current.Digest {
		if next.Digest != y.Previous { // A later outage must not bring back the version that a rollback removes.
			next.Since = time.Now()
		}
		y.Previous = y.Current.Digest
	}
	switch r := &y.Rejected; {
	case r.ID != next.ID:
		*r = rejection{}
	case r.Evidence == proven:
		r.HadSecondChance = true
	case r.Evidence == recovered:
		r.Retries++
	default:
		r.Probes++
	}
	y.Current, y.Rejected.Evidence = next, notUndone
}

// Keep records that the program has the contents of the newest version already.
func (y *History[T]) Keep(newest Version[T]) {
	if y.Current.RolledBack || y.Current.Digest != newest.Digest {
		y.Current.Index, y.Current.RolledBack = newest.Index, false
	}
	y.Current.Digest, y.Current.ID, y.Current.Layers, y.Rejected.Evidence = newest.Digest, newest.ID, newest.Layers, notUndone
}

// Conclude takes a result for the current version. It reports whether an earlier version has become current, which
// the caller must restore, and whether the history has changed at all.
func (y *History[T]) Conclude(h *Hooks, err error) (reverted, changed bool) {
	before, r := *y, &y.Rejected
	y.Current.WasHealthy = y.Current.WasHealthy || err == nil
	y.expire(h)
	switch {
	case r.Evidence == notUndone || r.Evidence == proven:
	case err != nil:
		r.Evidence = outage
	case r.Evidence == awaited:
		r.Evidence = proven
	default:
		r.Evidence = recovered
	}
	if err != nil {
		r.HealthySince = time.Time{}
	} else if r.awaitsSecondChance() && r.HealthySince.IsZero() {
		r.HealthySince = time.Now()
	}
	if reverted = err != nil && len(y.Earlier) > 0; reverted {
		to := 0
		if r.Evidence == notUndone {
			to = len(y.Earlier) - 1
			r.ID, r.Reason, r.At, r.Evidence = y.Current.ID, err.Error(), time.Now(), awaited
			r.WasHealthy = r.WasHealthy || y.Current.WasHealthy
		}
		y.Current, y.Earlier, y.Previous = y.Earlier[to], y.Earlier[:to], ""
	}
	return reverted, len(y.Earlier) != len(before.Earlier) || *r != before.Rejected || y.Current.WasHealthy != before.Current.WasHealthy
}

// expire drops the versions before the last one that has outlived its probation.
func (y *History[T]) expire(h *Hooks) {
	for i, v := range slices.Backward(append(slices.Clip(y.Earlier), y.Current)) {
		if v.WasHealthy && !h.onProbation(v.Since) {
			y.Earlier = y.Earlier[i:]
			return
		}
	}
}

// Rejects reports whether id identifies the version that is undone.
func (y *History[T]) Rejects(id string) bool {
	return y.Rejected.Evidence != notUndone && y.Rejected.ID == id
}

// RetryDue reports whether that version should be tried again. The caller must first confirm it with the leader.
func (y *History[T]) RetryDue() bool {
	r := y.Rejected
	return r.Evidence == recovered && r.Retries < maxRetries ||
		r.awaitsSecondChance() && !r.HealthySince.IsZero() && time.Since(r.HealthySince).Abs() >= secondChanceDelay ||
		r.Evidence == outage && r.Probes < maxProbes && time.Since(r.At).Abs() >= probeDelay<<r.Probes
}

// WillRetry reports whether that version is tried again if the program is healthy and the keys stay the same.
func (y *History[T]) WillRetry() bool {
	r := y.Rejected
	return r.awaitsSecondChance() || (r.Evidence == outage || r.Evidence == recovered) && r.Retries < maxRetries
}

// Abandon records that the program has stopped for good. If no version works, the next start tries the newest one.
func (y *History[T]) Abandon() {
	if y.Rejected.Evidence == outage {
		y.Rejected = rejection{}
	}
}

// Failure returns the reason why a version is undone, or nil if none is.
func (y *History[T]) Failure() error {
	switch r := y.Rejected; {
	case r.Evidence == notUndone:
		return nil
	case r.awaitsSecondChance():
		return fmt.Errorf("this version was undone, because %s; it is tried once more after a minute of health", r.Reason)
	case r.Evidence == outage:
		return fmt.Errorf("this version was undone, because %s; the earlier version fails too", r.Reason)
	default:
		return errors.New("this version was undone, because " + r.Reason)
	}
}
