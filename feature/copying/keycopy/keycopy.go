// Package keycopy plans the transactions that copy or move keys within a cluster.
//
// A step reads the keys from one view, and returns operations that are conditional on that view. It
// is therefore an ordinary transaction, to which ACLs, site policies, quotas and mirrors apply as
// they do to any other. Keys that the target already has with the same contents are no conflict, so
// an interrupted copy or move is resumed by repeating it.
package keycopy

import (
	"bytes"
	"cmp"
	"errors"
	"slices"
	"strings"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/keyplan"
	"github.com/holdfast-db/holdfast/internal/mirrorscope"
)

var (
	// ErrTooLarge means that the keys do not fit into one step, and that the request does not allow more.
	ErrTooLarge = errors.New("too many keys for one step")
	// ErrOverlap means that the keys do not fit into one step, and that some targets are under the source
	// prefix. Later steps could not tell the keys that were there from those that earlier steps have written.
	ErrOverlap = errors.New("the prefixes overlap")
	// ErrProgress means that the request's Progress does not come from a step in this cluster.
	ErrProgress = errors.New("invalid progress")
)

// Request describes a step.
type Request struct {
	command.CopyRequest
	Move bool
	// Snapshot lets a copy write the sources as the plan saw them, even if they have changed since.
	// A source that is written all the time could not be copied otherwise.
	Snapshot bool
	// Root is the prefix that the view adds to all keys.
	Root string
	// CheckKey returns an error if the name of a target key is not valid.
	CheckKey func(key string) error
}

// Step is the plan of a step. Ops is empty if no sources are left.
type Step struct {
	Ops    []command.TxnOp
	Result command.CopyResult
}

// Plan plans a step on the state in v. Besides the errors of this package, of v and of CheckKey, it
// returns command.ErrKeyNotFound, command.ErrKeyExists or command.ErrKeyLocked.
func (r *Request) Plan(v command.View) (s Step, err error) {
	sources, more, err := r.readSources(v)
	if err != nil {
		return s, err
	}
	s.Result = command.CopyResult{Keys: uint64(len(sources)), Index: v.Revision()}
	if more {
		s.Result.After = sources[len(sources)-1].Key
	}
	if !more && r.After == "" {
		s.Result.Total = s.Result.Keys
	} else if err := r.planOneOfSeveral(v, &s.Result); err != nil {
		return s, err
	}
	if r.Recurse && r.After == "" && !more && r.checksSources() {
		s.Ops = append(s.Ops, command.TxnOp{Verb: command.VerbCheckTree, Key: r.From, Index: v.Revision()})
	}
	return s, r.addOperations(v, sources, &s)
}

// target returns the key that a source key is written to.
func (r *Request) target(source string) string { return r.To + source[len(r.From):] }

// checksSources reports whether the step must fail if a source has changed since the plan.
func (r *Request) checksSources() bool {
	return r.Move || !r.Snapshot
}

// readSources returns the source records of the step in key order, and reports whether more follow.
func (r *Request) readSources(v command.View) (sources []command.Record, more bool, err error) {
	var step keyplan.Size
	add := func(rec command.Record) bool {
		size := len(rec.Key) + len(rec.Value)
		if more = !step.Fits(size, keyplan.Deploy); !more {
			step.Add(size)
			rec.Key, rec.Value = strings.Clone(rec.Key), bytes.Clone(rec.Value)
			sources = append(sources, rec)
		}
		return !more
	}
	if r.Recurse {
		if err = v.Scan(r.From, r.After, add); err == nil && len(sources) == 0 && r.After == "" {
			err = command.ErrKeyNotFound.With("no key starts with %q", r.From)
		}
		return sources, more, err
	}
	rec, err := v.Get(r.From)
	if errors.Is(err, command.ErrKeyNotFound) {
		err = command.ErrKeyNotFound.With("%q", r.From)
	}
	add(rec)
	return sources, false, err
}

// addOperations adds the operations for the sources to s. All checks come first, because a key may be
// both a source and a target.
func (r *Request) addOperations(v command.View, sources []command.Record, s *Step) error {
	mirrored, err := mirrorscope.ReadMirroredScopes(v)
	if err != nil {
		return err
	}

	var writes []command.TxnOp
	replaced := map[string]bool{} // the sources of a move that are also targets
	for i := range sources {
		from := &sources[i]
		s.Result.Bytes += uint64(len(from.Key) + len(from.Value))
		if skip, err := r.skipsHeld(v, from); err != nil {
			return err
		} else if skip {
			s.Result.Ephemeral++
			continue
		}

		if from.Session != "" && s.Result.MaybeEphemeral == "" {
			if _, err := v.IsEphemeral(*from); err != nil { // skipsHeld tolerates only an unknown session
				s.Result.MaybeEphemeral = from.Key
			}
		}
		if s.Result.MaybeEphemeral == "" && mirrored.MayEnd(r.Root+from.Key) {
			s.Result.MaybeEphemeral = from.Key
		}

		if r.checksSources() {
			// For a move, a conditional delete would not do, because it also succeeds if the key is gone.
			s.Ops = append(s.Ops, keyplan.Check(from))
		}

		key := r.target(from.Key)
		if key == "" && keyplan.Same(from, &command.Record{}) {
			continue // the marker of a folder has no counterpart at the top level
		}
		if err := r.CheckKey(key); err != nil {
			return err
		}
		if r.Recurse && from.IsList() {
			if err := r.checkListReplaced(v, key); err != nil {
				return err
			}
		}
		if err := r.checkSemaphores(v, from.Key, key); err != nil {
			return err
		}

		to, err := v.Get(key)
		exists := err == nil
		if !exists && !errors.Is(err, command.ErrKeyNotFound) {
			return err
		}
		_, isSource := slices.BinarySearchFunc(sources, key, func(rec command.Record, key string) int { return strings.Compare(rec.Key, key) })
		switch {
		case r.Move && isSource:
			replaced[key] = true
		case to.Session != "": // even with the same contents, because the key may end with its session
			return lockedError(key)
		case !exists, keyplan.Same(from, &to): // writing the same contents changes nothing, but checks the key and the token
		case !r.Overwrite:
			return existsError(key)
		default:
			s.Result.Replaced++
		}
		writes = append(writes, keyplan.Write(key, &to, from))
	}

	for i := 0; r.Move && i < len(sources); i++ {
		if key := sources[i].Key; !replaced[key] {
			writes = append(writes, command.TxnOp{Verb: command.VerbDelete, Key: key})
		}
	}
	s.Ops = append(s.Ops, writes...)
	return nil
}

// skipsHeld reports whether a source is left out because it ends with its session. It rejects such a key
// if it is the only source, and any locked source of a move.
func (r *Request) skipsHeld(v command.View, from *command.Record) (bool, error) {
	if from.Session == "" {
		return false, nil
	}
	if r.Move {
		return false, lockedError(from.Key)
	}
	ephemeral, err := v.IsEphemeral(*from)
	if errors.Is(err, command.ErrSessionNotFound) { // an edge cannot tell, and must not leave out an ordinary lock
		return false, nil
	}
	if ephemeral && !r.Recurse {
		refusal := command.ErrKeyLocked.With("%q ends with its session, but a copy would be permanent", from.Key)
		refusal.Hint = "to keep its value, read it and write it to the other key"
		return false, refusal
	}
	return ephemeral, err
}

// checkListReplaced returns an error if keys under the target of a list would outlast the step, because
// they would become elements of that list.
func (r *Request) checkListReplaced(v command.View, list string) error {
	var conflict error
	err := v.ScanKeys(list, "", func(key string, _ uint64) bool {
		if r.Move && strings.HasPrefix(key, r.From) {
			return true // the key is moved away
		}
		if _, conflict = v.Get(r.From + key[len(r.To):]); errors.Is(conflict, command.ErrKeyNotFound) {
			mixed := command.ErrKeyExists.With("%q would remain in the list %q, although the source's list does not have it", key, list).
				Because(command.ReasonMixedList)
			mixed.Hint = "delete the list at the target first, or choose another target"
			conflict = mixed
		}
		return conflict == nil
	})
	return cmp.Or(err, conflict)
}

// checkSemaphores rejects a step that would replace or remove the holders of a semaphore that is in use.
func (r *Request) checkSemaphores(v command.View, from, to string) error {
	if err := command.CheckSemaphoreIdle(v, to); err != nil || !r.Move {
		return err
	}
	return command.CheckSemaphoreIdle(v, from)
}

func existsError(key string) error {
	return command.ErrKeyExists.With("%q has different contents", key)
}

func lockedError(key string) error { return command.ErrKeyLocked.With("a session holds %q", key) }
