package effect

import (
	"bytes"
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/acl"
	"github.com/holdfast-db/holdfast/internal/mirrorscope"
)

// Copy returns the effects of all remaining steps of a copy or a move between the renaming's prefixes.
func (r *Renaming) Copy(v command.View, req command.CopyRequest) (p command.Plan, err error) {
	mirrored, err := mirrorscope.ReadMirroredScopes(v)
	if err != nil {
		return p, err
	}

	renamed := r.tally(&p)
	renamed.publishes = !req.Recurse && !r.Move
	ambiguous := r.Move && req.Recurse && command.Neighbour(v, req.From) != ""
	var value []byte
	add := func(rec command.Record) bool {
		key := strings.Clone(rec.Key)
		mayEnd := mirrored.MayEnd(r.root() + key)
		if rec.Session != "" {
			ephemeral, unknown := v.IsEphemeral(rec)
			if ephemeral { // it is not copied
				return true
			}
			mayEnd = mayEnd || unknown != nil
		}
		if mayEnd {
			Perpetuate(&p, key)
		}

		name := key[len(req.From):]
		if ambiguous {
			NoteNeighbour(&p, req.From, key)
		}

		var old command.Record
		if movedAway := r.Move && req.Recurse && strings.HasPrefix(req.To+name, req.From); req.Overwrite && !movedAway {
			value = append(value[:0], rec.Value...) // The next read invalidates it.
			old, err = r.get(v, req.To+name)
			setTTL(&p, &old, rec.TTL)
		}
		switch {
		case old.ModifyRevision == 0:
			renamed.add(name, created)
		case bytes.Equal(old.Value, value):
			renamed.add(name, unchanged)
		default:
			renamed.add(name, replaced)
		}
		return err == nil
	}

	v.BorrowValues()
	var readErr error
	if req.Recurse {
		readErr = v.Scan(req.From, req.After, add)
	} else {
		var rec command.Record
		if rec, readErr = r.get(v, req.From); rec.ModifyRevision != 0 {
			add(rec)
		}
	}
	renamed.finish()
	return p, cmp.Or(readErr, err)
}

// AllKeys returns the effects of renaming every key that may ever exist, apart from those whose names after the
// prefix begin with one of except. They have no counts, and no examples, which would quote the rules.
func (r *Renaming) AllKeys(except []string) (p command.Plan) {
	renamed, scope := r.tally(&p), command.Scope{Except: except}
	for _, boundary := range slices.Sorted(maps.Keys(r.boundaries)) {
		for _, name := range []string{boundary, boundary + acl.ExampleKey} {
			if scope.Contains(name) {
				renamed.add(name, created)
			}
		}
	}
	renamed.finish()
	for i := range p.Effects {
		p.Effects[i].Count, p.Effects[i].Examples = 0, nil
	}
	return p
}
