package lost

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/keyplan"
)

// The conflicts that arise between sources.
const (
	conflictOutdated = "a source with later writes has been recovered or dismissed"
	conflictDisagree = "the sources have different changes at this revision"
	conflictUnproven = "a backup or journal that was not read has this revision"
)

// source is a backup, journal or set-aside file that contains lost writes.
type source struct {
	// name is a location or a node, and file is the name of that node's set-aside file.
	name, file string
	// keys lists the keys that must be recovered before the source counts as resolved.
	keys []string
	// partial is set if the plan cannot recover all of the source's changes. Only Plan.Dismiss can then resolve it.
	partial bool
	// read holds a journal's lost timelines, and whole the ends of those that are complete and affect only keys.
	read  []command.Interval
	whole []command.PointInTime
}

// merge adds the last changes that a source has. The later change of a key wins, except that a journal has every
// change up to its end, so no file can add to that part of history.
func (p *Plan) merge(w *source, keys map[string]*Key) {
	for name, k := range keys {
		known := p.byKey[name]
		switch {
		case known != nil && known.Revision == k.Revision && known.sameChange(k):
			known.maybeEphemeral = known.maybeEphemeral && k.maybeEphemeral
			known.Ephemeral = known.Ephemeral || (k.Ephemeral && !known.proven)
			if !known.proven {
				known.fork = min(known.fork, k.fork)
			}
		case !k.proven && p.journalHas(k), known != nil && known.Revision > k.Revision:
			w.keys = append(w.keys, name)
			continue
		case !k.proven && p.journalHas(k.untimed()):
			w.partial = true
			p.unread(w.name, fmt.Errorf("its change of %q is not the one that the backup or journal has at revision %d", name, k.Revision))
			continue
		case known != nil && known.Revision == k.Revision:
			known.disputed = conflictDisagree
		default:
			if known != nil && !k.proven {
				k.fork, k.Replaces = min(k.fork, known.fork), known.Replaces
				if known.proven {
					k.Replaces = strings.Join(known.Sources, ", ")
				}
			}
			known, p.byKey[name] = k, k
		}
		w.keys = append(w.keys, known.Key)
		if i, listed := slices.BinarySearch(known.Sources, w.name); p.gathered && !listed {
			known.Sources = slices.Insert(known.Sources, i, w.name)
		}
	}
}

func (k *Key) sameChange(o *Key) bool {
	return k.Action == o.Action && (k.Action == "delete" || keyplan.Same(&k.Last, &o.Last))
}

// isWithin reports whether the change is no later than the end of a timeline. The time tells apart revisions that
// a disk revert has reused.
func (k *Key) isWithin(i command.Interval) bool {
	return i.First.Revision <= k.Revision && k.Revision <= i.Last.Revision && !k.at.After(i.Last.Time.Add(time.Second))
}

// untimed returns the position of the change without its time, which only its own source reports and nothing confirms.
func (k *Key) untimed() *Key { return &Key{Revision: k.Revision} }

// journalHas reports whether one of the plan's journals has the revision of a change.
func (p *Plan) journalHas(k *Key) bool {
	return slices.ContainsFunc(p.journals, func(j *journalSource) bool { return slices.ContainsFunc(j.read, k.isWithin) })
}

// hasRead reports whether one of the plan's journals has a lost timeline with the given end.
func (p *Plan) hasRead(end command.PointInTime) bool {
	return slices.ContainsFunc(p.journals, func(j *journalSource) bool {
		return slices.ContainsFunc(j.read, func(i command.Interval) bool { return samePoint(i.Last, end) })
	})
}

func samePoint(a, b command.PointInTime) bool {
	return a.Revision == b.Revision && a.Time.Equal(b.Time)
}

// adjustForOtherSources corrects the result of Key.Compare if another source disagrees, is unread, or has already been resolved.
func (p *Plan) adjustForOtherSources(k *Key) {
	resolved := p.resolvedUpTo(k)
	switch {
	case p.gathered && (k.Recovered || (!k.proven && resolved > 0)):
		k.Action, k.Conflict, k.untouched = "none", "", false
	case k.disputed != "":
		k.Conflict = k.disputed
	case p.opt.Force, k.Action == "none", k.Conflict != "" && !k.maybeEphemeral:
	case resolved > k.sourceEnd:
		k.Conflict = conflictOutdated
	case !p.gathered, k.proven:
	case p.resolvedUpTo(k.untimed()) > 0, slices.ContainsFunc(p.backup.Unrecovered, func(l command.Loss) bool { return k.untimed().isWithin(l.Interval) }):
		k.Conflict = conflictUnproven
	}
}

// resolvedUpTo returns the last revision of the lost timelines that include a change and have been recovered or dismissed, or 0.
func (p *Plan) resolvedUpTo(k *Key) (end uint64) {
	b := &p.backup
	for _, i := range b.Coverage {
		// A journal reports its lost writes only once it follows the cluster again, on a new timeline.
		abandons := func(next command.Interval) bool {
			return next.Name == i.Name && next.Timeline > i.Timeline && 0 < next.Follows && next.Follows < i.Last.Revision
		}
		if i.Source != command.SourceHistory && k.isWithin(i) && slices.ContainsFunc(b.Coverage, abandons) &&
			!slices.ContainsFunc(b.Unrecovered, func(l command.Loss) bool { return l.Name == i.Name }) {
			end = max(end, i.Last.Revision)
		}
	}
	return end
}
