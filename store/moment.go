package store

import (
	"encoding/hex"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// Moment names the state at a revision; 0 is the newest. Errors as of View.GetAt.
func (s *State) Moment(rev uint64) (command.Moment, error) {
	v, err := s.view()
	if err != nil {
		return command.Moment{}, err
	}
	defer v.Close()
	if rev == 0 {
		rev = max(v.Revision(), 1)
	}
	return v.moment(rev)
}

// FirstMoment names the oldest state that this node's history has.
func (s *State) FirstMoment() (command.Moment, error) {
	v, err := s.view()
	if err != nil {
		return command.Moment{}, err
	}
	defer v.Close()
	return v.moment(max(v.floor, 1))
}

func (v *View) moment(rev uint64) (command.Moment, error) {
	if err := v.kept(rev); err != nil {
		return command.Moment{}, err
	}
	m := &v.snapshot.meta
	of := command.Moment{Cluster: command.ShortID(m.Cluster.ID), Epoch: 1}
	for _, f := range m.Forks {
		if f.Begins <= rev {
			of.Epoch = f.Epoch
		}
	}
	h, err := v.header(rev)
	return h.moment(of, rev), err
}

// moment is that of the header's revision, in the cluster and epoch of another.
func (h *header) moment(of command.Moment, rev uint64) command.Moment {
	of.Revision, of.Lineage, of.Time, of.Stamp = rev, hex.EncodeToString(h.lineage[:]), time.Unix(0, h.wall).UTC(), h.stamp
	return of
}

// timeSamples is in how many parts MomentAt cuts the history of an epoch. The clock may have jumped, so each is searched by
// itself.
const timeSamples = 4096

// MomentAt finds the moment at which the state stood at a time; command.ErrCompacted when history begins later.
func (s *State) MomentAt(t time.Time) (command.Found, error) {
	v, err := s.view()
	if err != nil {
		return command.Found{}, err
	}
	defer v.Close()
	at := func(rev uint64) (m command.Moment) {
		if err == nil {
			m, err = v.moment(rev)
		}
		return m
	}
	var found []command.Crossing
	m, first := &v.snapshot.meta, at(max(v.floor, 1))
	last := first
	for begin := first.Revision; err == nil && last.Revision < m.Revision; {
		if next := m.next(last.Revision); next > last.Revision+1 {
			begin = next
		}
		end := min(m.reach(begin-1, m.Revision), m.Revision) // of the epoch
		low, high := last, at(max(begin, min(last.Revision+(end-begin)/timeSamples+1, end)))
		if last = high; low.Time.After(t) || !high.Time.After(t) {
			continue
		}
		for err == nil && m.next(low.Revision) < high.Revision {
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
		return command.Found{}, v.notHere(v.floor - 1)
	}
	return command.Found{}, command.ErrCompacted.With("history begins at %s, revision %d", first.Time.Format(time.RFC3339), first.Revision)
}
