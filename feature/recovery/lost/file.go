package lost

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"strings"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/problem"
	"github.com/holdfast-db/holdfast/store/setaside"
)

// asideFile is the contents of a set-aside file.
type asideFile struct {
	keys    map[string]*Key
	cluster string
	// incomplete is set if the file may lack changes.
	incomplete error
}

// AddFile adds the changes of a local set-aside file.
func (p *Plan) AddFile(ctx context.Context, path string) error {
	in, err := os.Open(path)
	if err != nil {
		return problem.File(path, err)
	}
	defer func() { _ = in.Close() }()
	f, err := p.readFile(path, in)
	if err != nil {
		return err
	}
	// Conflicts are found by revision, which means nothing in an unrelated cluster.
	if foreign, err := DescribeForeign(ctx, p.c, f.cluster, p.opt.Prefix); foreign != "" {
		p.Effects.Add(command.Effect{Kind: command.EffectMismatch, Summary: foreign})
	} else if err != nil {
		p.Effects.Unchecked = err.Error()
	}
	p.Incomplete = cmp.Or(p.Incomplete, f.incomplete)
	p.merge(&source{name: path}, f.keys)
	return nil
}

// readFile returns the last change of each key in a set-aside file.
func (p *Plan) readFile(name string, in io.Reader) (asideFile, error) {
	f := asideFile{keys: map[string]*Key{}}
	var fork, end uint64 = math.MaxUint64, 0
	err := setaside.Read(in, func(c setaside.Change, last command.Record) {
		// Files of earlier releases lack After. The result is the same after a promotion, which skips
		// the revisions between the fork and the first lost change.
		fork, end, f.cluster = min(fork, cmp.Or(c.After, c.Revision-1)), max(end, c.Revision), cmp.Or(f.cluster, c.Cluster)
		if c.Compacted > 0 {
			p.warn(fmt.Sprintf("%s may be incomplete, because the node had compacted the history up to revision %d; it has the last values, but no deletes from that time",
				name, c.Compacted))
			f.incomplete = problem.New("recover the backup, a journal or the files of other nodes too, or repeat those deletes",
				"keys that were deleted in the lost revisions %d to %d may still exist", fork+1, c.Compacted)
		} else if c.Incomplete {
			p.warn(name + " may be incomplete, because the node's replica was corrupt; a key may be missing, or lack its last change")
			f.incomplete = problem.New("recover the files of other nodes too, or search the node's set-aside-*.db for the values that you miss",
				"changes that the node could not read are not recovered")
		}
		if c.Op != setaside.NoChange && strings.HasPrefix(c.Key, p.opt.Prefix) {
			k := &Key{
				Key: c.Key, Action: c.Op, Revision: c.Revision, at: c.At, Last: last,
				Expired: c.Expired, Ephemeral: c.Ephemeral, maybeEphemeral: c.MaybeEphemeral && !p.opt.Permanent,
			}
			k.addTo(f.keys)
		}
	})
	if errors.Is(err, setaside.ErrEmpty) {
		return f, problem.New("copy it again, because a set-aside file has at least one change", "%s is empty", name)
	} else if err != nil {
		return f, problem.New("give the location of a backup or journal, or a file that a node or holdfast rejoin has set aside",
			"%s is not a set-aside file: %w", name, err)
	}
	for _, k := range f.keys {
		k.fork, k.sourceEnd = cmp.Or(p.opt.After, fork), end
	}
	return f, nil
}

// IsFile reports whether a location is a set-aside file, and not a backup or journal.
func IsFile(location string) bool {
	info, err := os.Stat(location)
	return err == nil && !info.IsDir()
}
