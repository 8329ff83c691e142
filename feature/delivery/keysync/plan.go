// Package keysync finds the changes that make the keys under a prefix equal to a desired state.
package keysync

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/keyplan"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

// Action is what a Change does to its key.
type Action string

// The actions of a plan.
const (
	Create Action = "create"
	Update Action = "update"
	Delete Action = "delete"
)

// Change is one write of a plan. Old is zero for Create, and New is zero for Delete.
type Change struct {
	Action   Action
	Key      string
	Old, New command.Record
}

// Plan holds the writes that turn the stored keys into the desired ones.
type Plan struct {
	Changes   []Change         // sorted by key
	Unchanged []command.Record // the stored keys that already have the desired value, and no TTL
	Extra     []string         // keys that are not desired, and that Options.Delete keeps
	Locked    []string         // keys that would be deleted if no session held them
}

// Options control NewPlan.
type Options struct {
	// Delete reports whether to delete a stored key that is not desired.
	Delete func(key string) bool
	// Conflicts holds the stored keys that cannot exist next to the desired ones. They are deleted, and
	// the plan fails if one of them is locked.
	Conflicts map[string]bool
	// KeepFlags keeps the flags of existing keys, for sources that have no flags.
	KeepFlags bool
}

// NewPlan compares the desired keys with the stored ones. It fails if a name is not a valid key, or
// if the plan would overwrite a lock: the value of a locked key belongs to the lock's holder.
func NewPlan(desired, stored []command.Record, o Options) (*Plan, error) {
	remaining := make(map[string]command.Record, len(stored))
	users := map[string]string{} // for each locked key or semaphore in use, a session that uses it
	for _, r := range stored {
		remaining[r.Key] = r
		if r.Session != "" {
			users[r.Key] = r.Session
		}
		if key := r.Semaphore(); key != "" {
			users[key] = r.Session
		}
	}

	p := &Plan{}
	for _, want := range desired {
		if err := CheckKey(want.Key); err != nil {
			return nil, problem.New("change the name at its source", "%q is not a valid key: %w", want.Key, err)
		}
		old, exists := remaining[want.Key]
		delete(remaining, want.Key)
		want.TTL = 0 // the desired keys are permanent
		if o.KeepFlags {
			want.Flags = old.Flags
		}
		switch {
		case !exists:
			p.Changes = append(p.Changes, Change{Action: Create, Key: want.Key, New: want})
		case keyplan.Same(&old, &want):
			p.Unchanged = append(p.Unchanged, old)
		case users[old.Key] != "":
			return nil, lockedError(old.Key, users[old.Key])
		default:
			p.Changes = append(p.Changes, Change{Action: Update, Key: want.Key, Old: old, New: want})
		}
	}

	for _, old := range stored {
		switch _, undesired := remaining[old.Key]; {
		case !undesired:
		case o.Conflicts[old.Key] && users[old.Key] != "":
			return nil, lockedError(old.Key, users[old.Key])
		case !o.Conflicts[old.Key] && !o.Delete(old.Key):
			p.Extra = append(p.Extra, old.Key)
		case users[old.Key] != "":
			p.Locked = append(p.Locked, old.Key)
		default:
			p.Changes = append(p.Changes, Change{Action: Delete, Key: old.Key, Old: old})
		}
	}

	slices.SortFunc(p.Changes, func(a, b Change) int { return strings.Compare(a.Key, b.Key) })
	return p, nil
}

func lockedError(key, session string) error {
	return problem.New("wait until the lock is released, or leave that key out", "nothing was changed, because %q is locked by session %s", key, session)
}

// Count returns the number of changes that have the given action.
func (p *Plan) Count(a Action) (n int) {
	for _, c := range p.Changes {
		if c.Action == a {
			n++
		}
	}
	return n
}

// CheckKey returns the reason why a node would reject key, or nil.
func CheckKey(key string) error {
	switch segments := strings.Split(key, "/"); {
	case segments[0] == "":
		return errors.New("it is empty or begins with a slash")
	case len(key) > command.MaxKey:
		return fmt.Errorf("it is longer than %d bytes", command.MaxKey)
	case !utf8.ValidString(key):
		return errors.New("it is not UTF-8")
	case strings.ContainsFunc(key, unicode.IsControl):
		return errors.New("it contains a control character")
	case slices.Contains(segments, "."), slices.Contains(segments, ".."):
		return errors.New(`it contains the segment "." or ".."`)
	}
	return nil
}
