package keycopy

import (
	"cmp"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/keyplan"
)

// previewTime limits the search for conflicts in later steps, because it holds a view. Each step
// checks its own keys in any case.
const previewTime = 3 * time.Second

// progress is what a step needs to know about the earlier ones. The client carries it from step to
// step, so that any node can take the next one.
type progress struct {
	began   uint64 // the revision that the first step has read
	total   uint64 // the number of source keys at that revision
	handled uint64 // the number of source keys in the steps so far
}

const progressFormat = "%d.%d.%d"

func (p progress) String() string { return fmt.Sprintf(progressFormat, p.began, p.total, p.handled) }

func parseProgress(text string, v command.View) (p progress, err error) {
	if _, err := fmt.Sscanf(text, progressFormat, &p.began, &p.total, &p.handled); err != nil || p.String() != text || p.began > v.Revision() {
		return p, ErrProgress
	}
	return p, nil
}

// planOneOfSeveral checks a step that is not the only one, and completes its result.
func (r *Request) planOneOfSeveral(v command.View, res *command.CopyResult) (err error) {
	var p progress
	more := res.After != ""
	switch overlaps, failure := r.overlaps(v); {
	case failure != nil:
		return failure
	case overlaps:
		return ErrOverlap
	case more && !r.InSteps:
		return ErrTooLarge
	case r.After == "":
		res.Total, err = r.preview(v, res.After)
		p = progress{began: v.Revision(), total: res.Total}
	case r.Progress == "":
		return nil
	default:
		p, err = parseProgress(r.Progress, v)
	}
	switch p.handled += res.Keys; {
	case err != nil:
	case more:
		res.Progress = p.String()
	case r.Move:
		res.SourceChanged, err = r.moveMissedChanges(v, p)
	default:
		res.SourceChanged, err = r.copyMissedChanges(v, p)
	}
	return err
}

// ChangedDuringLastStep reports whether the source has changed since the last of several steps was planned.
// The view v must include the writes of that step.
func (r *Request) ChangedDuringLastStep(v command.View) (changed bool, err error) {
	if r.Move {
		err = v.ScanKeys(r.From, "", func(string, uint64) bool { changed = true; return false })
		return changed, err
	}
	p, err := parseProgress(r.Progress, v)
	if err != nil {
		return false, err
	}
	p.handled = p.total
	return r.copyMissedChanges(v, p)
}

// overlaps reports whether any target key is under the source prefix. If the keys go up from a/b/ to
// a/, that is true only for the keys under a/b/b/.
func (r *Request) overlaps(v command.View) (bool, error) {
	levels, up := strings.CutPrefix(r.From, r.To)
	if !up {
		return strings.HasPrefix(r.To, r.From), nil
	}
	keys, _, err := v.TreeSize(r.From + levels)
	return keys > 0, err
}

// moveMissedChanges reports whether the source has lost keys that were not moved, or has gained keys
// where the earlier steps have deleted all.
func (r *Request) moveMissedChanges(v command.View, p progress) (bool, error) {
	left := false
	err := v.ScanKeys(r.From, "", func(key string, _ uint64) bool { left = key <= r.After; return false })
	return left || p.handled < p.total, err
}

// copyMissedChanges reports whether the source has changed since the first step, so that the target
// may differ from it.
func (r *Request) copyMissedChanges(v command.View, p progress) (bool, error) {
	if p.handled != p.total || v.Restored() > p.began {
		return true, nil
	}
	if modified, err := v.PrefixRevision(r.From); err != nil || modified <= p.began {
		return false, err
	}
	// Compacting a deletion elsewhere also raises the revision of the prefix, so look at the keys.
	var unchanged uint64
	written := false
	err := v.ScanKeys(r.From, "", func(_ string, modified uint64) bool {
		unchanged++
		written = modified > p.began
		return !written
	})
	return written || unchanged != p.total, err
}

// preview looks for the conflicts of later steps, so that a request that cannot finish fails before
// it has written anything. The first step ends with the source key last. preview returns the number
// of all source keys.
func (r *Request) preview(v command.View, last string) (total uint64, err error) {
	var conflict error
	began := time.Now()
	goOn := func() bool { return conflict == nil && time.Since(began) < previewTime }
	// sourceOf returns the record that would be written to a target key, if there is one.
	sourceOf := func(target string) (command.Record, bool) {
		from, err := v.Get(r.From + target[len(r.To):])
		skip := false
		if err == nil {
			skip, err = r.skipsHeld(v, &from)
		}
		if err != nil && !errors.Is(err, command.ErrKeyNotFound) {
			conflict = err
		}
		return from, err == nil && !skip
	}

	if r.Move {
		err = v.Locks(r.From, func(key, _ string) bool { conflict = lockedError(key); return false })
	}
	if err == nil && goOn() {
		err = v.Locks(r.To, func(key, _ string) bool {
			if _, ok := sourceOf(key); ok {
				conflict = lockedError(key)
			}
			return goOn()
		})
	}

	if err == nil && goOn() && !r.Overwrite {
		err = v.Scan(r.To, r.target(last), func(to command.Record) bool {
			if from, ok := sourceOf(to.Key); ok && !keyplan.Same(&from, &to) {
				conflict = existsError(to.Key)
			}
			return goOn()
		})
	}

	if growth := len(r.To) - len(r.From); err == nil && goOn() && growth > 0 {
		err = v.ScanKeys(r.From, last, func(key string, _ uint64) bool {
			if len(key)+growth > command.MaxKey {
				conflict = r.CheckKey(r.target(key))
			}
			return goOn()
		})
	}

	if err = cmp.Or(err, conflict); err == nil {
		total, _, err = v.TreeSize(r.From)
	}
	return total, err
}
