package filescmd

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/hooks"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/copying/remotecopy"
	"github.com/holdfast-db/holdfast/feature/delivery/document"
	"github.com/holdfast-db/holdfast/feature/delivery/loop"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

// layer is one of the prefixes that a command reads. Only kv render can have several.
type layer struct {
	prefix  string
	records []command.Record
	meta    client.Meta
	held    int // the result of count when the target was last written

	// checkAccess maintains the remaining fields.
	checked, filtered, partial bool
	previous                   []command.Record
	gaps                       *remotecopy.MirrorGaps
}

func (l *layer) isCopying() bool { return l.gaps != nil && l.gaps.Unfinished }

// count returns the number of keys, without a folder that the web UI has created for the prefix itself.
func (l *layer) count() int {
	if slices.ContainsFunc(l.records, func(r command.Record) bool { return r.Key == l.prefix && r.Flags == 0 }) {
		return len(l.records) - 1
	}
	return len(l.records)
}

// version holds the merged keys of all layers at one revision.
type version struct {
	records []command.Record
	meta    client.Meta
	indexes loop.Indexes
	layers  []string // see loop.Version.Layers
	digest  string   // covers names, flags and values, so a rollback brings an earlier digest back
}

// mergedPrefix returns the prefix of merged keys. For several layers it equals none of theirs, so that kv load does
// not take the output for a copy of one layer.
func mergedPrefix(prefixes []string) string { return strings.Join(prefixes, "+") }

// readLayers takes the listing of one layer, and reads the others at its revision.
func (f *follower) readLayers(ctx context.Context, listed *layer, listing *client.Listing) (_ version, err error) {
	for _, l := range f.layers {
		if l == listed {
			l.records, l.meta = listing.Records, listing.Meta
		} else if l.records, l.meta, err = f.client.List(ctx, l.prefix, client.AtRevision(listing.Meta.Applied, 0)); err != nil {
			return version{}, err
		}
	}
	f.revision = listing.Meta.Applied
	return f.merge(), nil
}

// merge returns the version that the layers hold.
func (f *follower) merge() version {
	v := version{meta: f.layers[0].meta, indexes: loop.Indexes{}}
	for _, l := range f.layers {
		v.indexes[l.prefix] = l.meta.Index
		v.meta.Index, v.meta.Filtered = max(v.meta.Index, l.meta.Index), v.meta.Filtered || l.meta.Filtered
		v.layers = append(v.layers, hooks.LayerDigest(slices.Values(l.records)))
		v.records = l.overlay(v.records, f.prefix)
	}
	v.digest = hooks.LayerDigest(slices.Values(v.records))
	return v
}

// overlay moves the keys of l to prefix, and puts them over base as kv load would: maps are merged, and lists replaced.
func (l *layer) overlay(base []command.Record, prefix string) []command.Record {
	records := slices.Clone(l.records)
	for i, r := range records {
		records[i].Key = prefix + strings.TrimPrefix(r.Key, l.prefix)
	}
	if len(base) == 0 {
		return records
	}
	superseded := document.Superseded(records, base, prefix)
	for _, r := range records {
		superseded[r.Key] = true
	}
	records = append(records, slices.DeleteFunc(base, func(r command.Record) bool { return superseded[r.Key] })...)
	slices.SortFunc(records, func(a, b command.Record) int { return strings.Compare(a.Key, b.Key) })
	return records
}

// emptyLayers returns the value of origin.Record.EmptyLayers.
func (f *follower) emptyLayers() (empty []int) {
	for i, l := range f.layers {
		if len(f.layers) > 1 && l.count() == 0 {
			empty = append(empty, i)
		}
	}
	return empty
}

// checkEmptyLayer keeps the loss of layer i from leaving a file with only the defaults.
func (f *follower) checkEmptyLayer(i int, v version) error {
	l := f.layers[i]
	hazard := fmt.Sprintf("there are no keys under %q", l.prefix)
	switch populated := f.target.populated(); {
	case f.wasEmpty(i):
	case l.held == 0 && !isStorable(f.target.path): // A stream may well replace a file.
		return needFlag(f.cmd, "allow-empty", hazard, "check the prefix")
	case populated && len(f.target.changes(v.records)) > 0, !populated && l.held > 0:
		return problem.New("check the prefix, or add --allow-empty", "nothing was written, because %s", hazard)
	default:
		fmt.Fprintf(f.cmd.ErrOrStderr(), "warning: %s, so that layer has no effect\n", hazard)
	}
	return nil
}

// wasEmpty reports whether layer i is known to have given no keys to the existing file.
func (f *follower) wasEmpty(i int) bool {
	if last := replacedDocument(f.target.path); last.Prefix == f.prefix && last.Digest != "" && !last.edited() {
		return slices.Contains(last.EmptyLayers, i)
	}
	return f.written && f.layers[i].held == 0
}

// emptiedByRollback reports whether a rollout has taken back the keys that the empty layer i gave to the existing file.
func (f *follower) emptiedByRollback(i int) bool {
	l, since := f.layers[i], cmp.Or(f.writtenAt, replacedDocument(f.target.path).Revision)
	return !f.wasEmpty(i) && hooks.EndsInRollback(f.cmd.Context(), f.client, l.prefix, since, l.meta.Index)
}
