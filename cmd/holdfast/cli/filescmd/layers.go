package filescmd

import (
	"cmp"
	"context"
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
	// readAt is the revision at which readLayers has read records, or 0 if that has failed.
	readAt uint64
	// relisted is set if a key of previous may be missing from records because of the token's rights.
	relisted bool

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
	// ambiguity is the error of document.Merge.
	ambiguity error
}

// mergedPrefix returns the prefix of merged keys. For several layers it equals none of theirs, so that kv load does
// not take the output for a copy of one layer.
func mergedPrefix(prefixes []string) string { return strings.Join(prefixes, "+") }

// readLayers takes the listing of one layer, and reads the others at its revision.
func (f *fileSync) readLayers(ctx context.Context, listed *layer, listing *client.Listing) (_ version, err error) {
	revision := listing.Meta.Applied
	listed.records, listed.meta, listed.readAt = listing.Records, listing.Meta, revision
	listed.relisted = listed.relisted || !listing.Incremental
	for _, l := range f.layers {
		if l != listed && (!listing.Incremental || !f.isUnchanged(ctx, l, revision)) {
			l.relisted, l.readAt = true, 0
			if l.records, l.meta, err = f.client.List(ctx, l.prefix, client.AtRevision(revision, 0)); err != nil {
				return version{}, err
			}
		}
		l.readAt = revision
	}
	f.revision = revision
	return f.merge(), nil
}

// isUnchanged reports whether the records of l are known to be its keys at revision. The layer's own
// listings show a change of the token's rights.
func (f *fileSync) isUnchanged(ctx context.Context, l *layer, revision uint64) bool {
	_, now, err := f.client.Keys(ctx, l.prefix, "", client.Stale(), client.Limit(1))
	return err == nil && now.ClusterID() == l.meta.ClusterID() && now.Index <= min(l.readAt, revision) && now.Applied >= max(l.readAt, revision)
}

// merge returns the version that the layers hold.
func (f *fileSync) merge() version {
	v := version{meta: f.layers[0].meta, indexes: loop.Indexes{}}
	var layers []document.Layer
	for _, l := range f.layers {
		v.indexes[l.prefix] = l.meta.Index
		v.meta.Index, v.meta.Filtered = max(v.meta.Index, l.meta.Index), v.meta.Filtered || l.meta.Filtered
		v.layers = append(v.layers, hooks.LayerDigest(slices.Values(l.records)))
		layers = append(layers, document.Layer{Prefix: l.prefix, Records: l.records})
	}
	if len(layers) == 1 {
		v.records, v.digest = layers[0].Records, v.layers[0]
		return v
	}
	layers, v.ambiguity = document.Merge(layers, false)
	for _, l := range layers {
		for _, r := range l.Records {
			r.Key = f.prefix + strings.TrimPrefix(r.Key, l.Prefix)
			v.records = append(v.records, r)
		}
	}
	slices.SortFunc(v.records, func(a, b command.Record) int { return strings.Compare(a.Key, b.Key) })
	v.digest = hooks.LayerDigest(slices.Values(v.records))
	return v
}

// emptyLayers returns the value of origin.Record.EmptyLayers.
func (f *fileSync) emptyLayers() (empty []int) {
	for i, l := range f.layers {
		if len(f.layers) > 1 && l.count() == 0 {
			empty = append(empty, i)
		}
	}
	return empty
}

// checkEmptyLayer keeps the loss of layer i from leaving a file with only the defaults. The layer may be empty
// if it gave no keys to the existing file, or if a rollout has taken them back.
func (f *fileSync) checkEmptyLayer(i int, v version) error {
	l, last := f.layers[i], replacedDocument(f.target.path)
	hadKeys := l.held > 0
	if last.Prefix == f.prefix {
		hadKeys = !slices.Contains(last.EmptyLayers, i)
	}
	if !hadKeys || (f.target.populated() && len(f.target.changes(v.records)) == 0) ||
		hooks.EndsInRollback(f.cmd.Context(), f.client, l.prefix, cmp.Or(f.writtenAt, last.Revision), l.meta.Index) {
		return nil
	}
	return problem.New("check the prefix, or add --allow-empty", "nothing was written, because there are no keys under %q any more", l.prefix)
}
