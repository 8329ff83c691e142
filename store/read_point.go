package store

import (
	"cmp"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// PointOf returns the point in time of revision rev, or of the newest revision if rev is 0. Its
// errors are those of View.GetAt.
func (s *State) PointOf(rev uint64) (command.PointInTime, error) {
	v, err := s.view()
	if err != nil {
		return command.PointInTime{}, err
	}
	defer v.Close()
	rev = cmp.Or(rev, v.Revision(), 1)
	return v.pointOf(rev)
}

// FirstPoint returns the oldest point in time in this node's history.
func (s *State) FirstPoint() (command.PointInTime, error) {
	v, err := s.view()
	if err != nil {
		return command.PointInTime{}, err
	}
	defer v.Close()
	return v.pointOf(max(v.floor, 1))
}

func (v *View) pointOf(rev uint64) (command.PointInTime, error) {
	if err := v.checkReadable(rev); err != nil {
		return command.PointInTime{}, err
	}
	m := &v.version.meta
	of := command.PointInTime{Cluster: command.ShortID(m.Cluster.ID), Epoch: 1}
	for _, f := range m.Forks {
		if f.Begins <= rev {
			of.Epoch = f.Epoch
		}
	}
	h, err := v.header(rev)
	return h.PointOf(of, rev), err
}

// timeSamples is the number of intervals into which MomentAt divides the history of an epoch. Each
// interval is searched separately, because the wall clock may have jumped.
const timeSamples = 4096

// MomentAt finds the revision that was current at time t. It returns command.ErrCompacted if the
// history starts later.
func (s *State) MomentAt(t time.Time) (command.Found, error) {
	v, err := s.view()
	if err != nil {
		return command.Found{}, err
	}
	defer v.Close()
	return v.pointAt(t)
}

func (v *View) pointAt(t time.Time) (_ command.Found, err error) {
	at := func(rev uint64) (m command.PointInTime) {
		if err == nil {
			m, err = v.pointOf(rev)
		}
		return m
	}

	var found []command.Crossing
	m, first := &v.version.meta, at(max(v.floor, 1))
	last := first
	for begin := first.Revision; err == nil && last.Revision < m.Revision; {
		if next := m.NextRevision(last.Revision); next > last.Revision+1 {
			begin = next
		}
		end := min(m.Reach(begin-1, m.Revision), m.Revision) // last revision of the epoch
		low, high := last, at(max(begin, min(last.Revision+(end-begin)/timeSamples+1, end)))
		last = high
		if low.Time.After(t) || !high.Time.After(t) {
			continue
		}

		for err == nil && m.NextRevision(low.Revision) < high.Revision {
			if mid := at(low.Revision + (high.Revision-low.Revision)/2); mid.Time.After(t) {
				high = mid
			} else {
				low = mid
			}
		}
		found = append(found, command.Crossing{Moment: low, Until: high.Time})
	}

	if !last.Time.After(t) {
		found = append(found, command.Crossing{Moment: last, Until: t})
	}

	switch {
	case err != nil:
		return command.Found{}, err
	case len(found) > 0:
		return command.Narrowest(found), nil
	case v.floor > m.Oldest:
		return command.Found{}, v.errNotBackfilled(v.floor - 1)
	}
	return command.Found{}, command.ErrCompacted.With("history begins at %s, revision %d", first.Time.Format(time.RFC3339), first.Revision)
}
