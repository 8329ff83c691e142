// Package loop delivers versions of keys to a program, for kv pull, kv render and exec. [State.Next] makes every
// decision, without I/O or a clock, and a [Driver] carries them out on a [Target].
//
// A version is checked, written, reloaded and then watched. If it fails during its probation, the last good version
// comes back. A failure counts against a version only if the program was healthy before it. Whatever has failed is
// tried again, after pauses that grow faster the more an attempt disturbs.
package loop

import (
	"slices"
	"time"
)

// maxEarlier is the number of versions that are kept besides the current one.
const maxEarlier = 8

// Version is a version of the keys.
type Version[T any] struct {
	// Digest identifies the contents. ID also covers the circumstances that justify a new attempt at once, such as the hooks.
	Digest, ID string
	// Index is the revision of the keys, and Layers has a digest for each prefix. Both are zero for unknown contents.
	Index  uint64
	Layers []string
	// Empty is set if the version has no keys.
	Empty bool
	// RolledBack is set if the version has been taken back in the cluster, so that it must not become a fallback.
	// LastResort lifts that ban if there is no other: the rollback was never applied, and a further change has followed it.
	RolledBack, LastResort bool
	// Saved is the data with which the target restores the version.
	Saved T
	// Since is the start of the probation, or zero if there is none.
	Since time.Time
	// WasHealthy is set once the version has passed its hooks.
	WasHealthy bool
}

// shouldWork reports whether a program that fails with v has a fault of its own. It need not if v has no keys,
// or was a bad first release.
func (v Version[T]) shouldWork() bool { return v.WasHealthy || (!v.RolledBack && !v.Empty) }

// Step is the work that is outstanding, which the next command takes up after a kill.
type Step int

// The numbers of the steps are stored.
const (
	Settled   Step = iota
	Restoring      // the target is incomplete or bad
	Reloading      // the target is complete, but the program is not known to work with it
)

// evidence says how the program has fared since a version was undone. The numbers are stored.
type evidence int

const (
	notUndone evidence = iota
	awaited            // the restored version has no result yet
	proven             // it has worked at once
	outage             // it fails too
	recovered          // it has failed too, but the program works now
)

// setback describes the last failure of something that is tried again.
type setback struct {
	ID, Reason string
	At         time.Time
	Excused    bool // see Report
	Evidence   evidence
	// Retries counts the further attempts that have disturbed a working program, and Probes all others.
	Retries, Probes int
}

type health int

const (
	unknown health = iota
	well
	ill
)

// State is the state of one loop. The exported fields are stored under their names, and outlast a restart.
type State[T any] struct {
	Step    Step
	Current Version[T]
	// Earlier holds the versions to go back to, oldest first. Only the first can have outlived its probation.
	Earlier []Version[T]
	// Previous is the digest of the version that Current has replaced.
	Previous string
	// Rejected is the last version that was undone, and Refused the last that could not be checked or written.
	// Down is the present outage of the program.
	Rejected, Refused, Down setback

	run run[T]
}

// run is the part of a State that a restart resets.
type run[T any] struct {
	offer      Event[T] // the last Offered or Held event
	stepBefore Step     // the step that a write has displaced
	health     health   // the last result, with whichever version
	wasWell    bool     // some result has been good
	loaded     bool     // the program has been given Current, although Step may still await the verdict
	verified   bool     // the last event has shown that the program works
	refusal    error    // the error of Refused
	unhealthy  error    // the reason why the program does not work with Current
	excused    bool     // see Report; it applies to unhealthy
	lastReload setback  // Down as of its last reload, so that a brief recovery does not reset the pauses
	suspected  bool     // Rejected loses its excuse if the restored version works at once
}

// begin makes next the current version. If revertible is not set, there is nothing to go back to.
func (s *State[T]) begin(next Version[T], revertible bool, now time.Time) {
	s.dropUndoneBy(next)
	switch {
	case !revertible:
		s.Earlier = nil
	case s.Current.RolledBack && (len(s.Earlier) > 0 || !s.Current.LastResort):
	case s.Current.WasHealthy || len(s.Earlier) == 0:
		s.Earlier = append(s.Earlier[max(len(s.Earlier)+1-maxEarlier, 0):], s.Current)
		if len(s.Earlier) > 1 && !s.Earlier[0].WasHealthy { // The files from before the first version may be no configuration at all.
			s.Earlier = s.Earlier[1:]
		}
	}
	if next.Digest != s.Current.Digest {
		if next.Digest != s.Previous { // A later outage must not bring back the version that a rollback removes.
			next.Since = now
		}
		s.Previous = s.Current.Digest
	}
	switch {
	case s.Rejected.ID != next.ID:
		s.Rejected, s.Down = setback{}, setback{}
	case s.run.unhealthy != nil:
		s.Rejected.Probes++
	default:
		s.Rejected.Retries++
	}
	s.Current = next
}

// keep records that the program has the contents of the newest version already.
func (s *State[T]) keep(newest Version[T]) {
	if s.Current.RolledBack || s.Current.Digest != newest.Digest {
		s.Current.Index, s.Current.RolledBack = newest.Index, false
	}
	s.Current.Digest, s.Current.ID, s.Current.Layers = newest.Digest, newest.ID, newest.Layers
	s.Current.Empty = newest.Empty
}

// dropUndoneBy rules out the versions that next takes back by returning a layer to earlier contents.
func (s *State[T]) dropUndoneBy(next Version[T]) {
	kept := len(s.Earlier)
	for layer, digest := range next.Layers {
		matches := func(v Version[T]) bool { return layer < len(v.Layers) && v.Layers[layer] == digest }
		for i, v := range slices.Backward(s.Earlier) {
			if matches(v) && !matches(s.Current) {
				kept, s.Current.RolledBack = min(kept, i+1), true
				break
			}
		}
	}
	s.Earlier = slices.DeleteFunc(s.Earlier[:kept], func(v Version[T]) bool { return v.Digest == next.Digest })
}

// expire drops the versions before the last one that has outlived its probation.
func (s *State[T]) expire(p Policy, now time.Time) {
	for i, v := range slices.Backward(append(slices.Clip(s.Earlier), s.Current)) {
		if v.WasHealthy && (!p.Monitors || now.Sub(v.Since).Abs() >= p.Probation) {
			s.Earlier = s.Earlier[i:]
			return
		}
	}
}
