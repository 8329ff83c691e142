// Package recovery has the rules for a cluster that has lost the end of its history: which positions are lost,
// and how long locks must pause.
package recovery

import (
	"encoding/hex"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/recovery/epochs"
)

// LastWrite is the last write of a replica, a backup or a journal. It needs no epoch, because each epoch begins
// with a jump of revisions.
type LastWrite struct {
	Revision uint64
	Lineage  string // in hexadecimal, or empty if it is unknown
	Wall     int64  // in Unix nanoseconds, or 0 if it is unknown
}

// LastWriteOf returns the position of a witness.
func LastWriteOf(w command.Witness) LastWrite {
	if !w.Time.IsZero() {
		w.Wall = w.Time.UnixNano()
	}
	return LastWrite{w.Revision, w.Lineage, w.Wall}
}

// Hex formats a lineage for a LastWrite. The zero lineage is unknown.
func Hex(l command.Lineage) string {
	if l == (command.Lineage{}) {
		return ""
	}
	return hex.EncodeToString(l[:])
}

// History is the cluster's history as one node knows it.
type History struct {
	Revision  uint64
	Forks     []epochs.Fork
	Outages   command.Outages
	LineageAt func(revision uint64) (command.Lineage, error) // may be nil
}

// HistoryOf returns the history of a member's view. It is valid until the view is closed.
func HistoryOf(v command.View) History {
	h := History{Revision: v.Revision(), LineageAt: v.LineageAt}
	if member, ok := v.(interface {
		Forks() []epochs.Fork
		Outages() command.Outages
	}); ok {
		h.Forks, h.Outages = member.Forks(), member.Outages()
	}
	return h
}

// Relation says whether a history contains a replica's last write.
type Relation int

// The possible relations of a last write to a history.
const (
	Unverified Relation = iota // nothing shows a loss, but a lineage is unknown or compacted
	Shared                     // the history has the position
	Ahead                      // the history ends before it, so it is lost unless this node lags
	Lost                       // the history has continued without it
)

// Comparison is the result of History.Compare.
type Comparison struct {
	Relation Relation
	// Common is a revision up to which a Lost position shares the history, or 0 if none is known.
	Common uint64
}

// IsMissing reports whether the position is Ahead or Lost.
func (c Comparison) IsMissing() bool { return c.Relation == Ahead || c.Relation == Lost }

// Compare places p in the history. It is lost if a jump has skipped its revision, if its lineage differs or,
// failing a lineage, if it was written while the cluster committed nothing.
func (h History) Compare(p LastWrite) Comparison {
	resumed := h.Outages.LostAfter(p.Revision, p.Wall)
	for _, f := range h.Forks {
		if f.Revision < p.Revision && p.Revision < f.Begins {
			return Comparison{Lost, max(resumed, f.Committed)}
		}
	}
	if h.LineageAt != nil && p.Lineage != "" {
		switch own, err := h.LineageAt(p.Revision); {
		case err != nil:
		case hex.EncodeToString(own[:]) == p.Lineage:
			return Comparison{Relation: Shared}
		case own != command.Lineage{}:
			return Comparison{Lost, resumed}
		}
	}
	switch {
	case resumed > 0:
		return Comparison{Lost, resumed}
	case p.Revision > h.Revision:
		return Comparison{Relation: Ahead}
	}
	return Comparison{Relation: Unverified}
}
