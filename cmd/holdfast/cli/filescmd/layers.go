package filescmd

import (
	"cmp"
	"slices"
	"strings"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/hooks"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/copying/remotecopy"
	"github.com/holdfast-db/holdfast/feature/delivery/document"
	"github.com/holdfast-db/holdfast/feature/delivery/loop"
	"github.com/holdfast-db/holdfast/feature/delivery/source"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

// layer is one of the prefixes that a command reads. Only kv render can have several.
type layer struct {
	prefix string
	// view is the newest view, and checked the last that has passed checkAccess.
	view, checked *client.CacheView
	// hadKeys is the result of hasKeys at the last write.
	hadKeys bool

	// checkAccess maintains the remaining fields.
	partial bool
	gaps    *remotecopy.MirrorGaps
}

func (l *layer) isCopying() bool { return l.gaps != nil && l.gaps.Unfinished }

// hasKeys reports whether l has a key, apart from a folder that the web UI has created for the prefix itself.
func (l *layer) hasKeys() bool {
	folder, exists := l.view.Get(l.prefix)
	return l.view.Len() > 1 || (l.view.Len() == 1 && (!exists || folder.Flags != 0))
}

// version describes the keys of all layers at one revision.
type version struct {
	meta    client.Meta
	indexes loop.Indexes

	// The target sets the remaining fields.
	layers []string // see loop.Version.Layers
	digest string   // covers names, flags and values, so a rollback brings an earlier digest back
	// generation changes if a key is written again.
	generation uint64
	empty      bool
	// ambiguity is the error of document.Merge.
	ambiguity error
}

// mergedPrefix returns the prefix of merged keys. For several layers it equals none of theirs, so that kv load does
// not take the output for a copy of one layer.
func mergedPrefix(prefixes []string) string { return strings.Join(prefixes, "+") }

// take passes new keys to the layers and the target, and returns their version.
func (f *fileSync) take(keys source.Snapshot) version {
	v := f.target.offer(keys)
	v.meta, v.indexes = keys[0].Meta(), loop.Indexes{}
	for i, l := range f.layers {
		l.view = keys[i]
		v.indexes[l.prefix] = keys[i].Meta().Index
	}
	v.meta.Index = keys.Index()
	if f.installer != nil && f.target.isDirectory() {
		f.installer.renameReleased(f.prefix, keys, v)
	}
	return v
}

// mergeLayers returns the keys of a document, and their version.
func mergeLayers(prefixes []string, keys source.Snapshot) (records []command.Record, v version) {
	var layers []document.Layer
	for i, view := range keys {
		v.layers = append(v.layers, hooks.LayerDigest(view.List("")))
		layers = append(layers, document.Layer{Prefix: prefixes[i], Records: slices.Collect(view.List(""))})
	}
	records, v.digest = layers[0].Records, v.layers[0]
	if len(layers) > 1 {
		records = nil
		layers, v.ambiguity = document.Merge(layers, false)
		for _, l := range layers {
			for _, r := range l.Records {
				r.Key = mergedPrefix(prefixes) + strings.TrimPrefix(r.Key, l.Prefix)
				records = append(records, r)
			}
		}
		slices.SortFunc(records, func(a, b command.Record) int { return strings.Compare(a.Key, b.Key) })
		v.digest = hooks.LayerDigest(slices.Values(records))
	}
	v.generation, v.empty = 1, len(records) == 0
	for _, r := range records {
		v.generation = max(v.generation, r.ModifyRevision)
	}
	return records, v
}

// emptyLayers returns the value of origin.Record.EmptyLayers.
func (f *fileSync) emptyLayers() (empty []int) {
	for i, l := range f.layers {
		if len(f.layers) > 1 && !l.hasKeys() {
			empty = append(empty, i)
		}
	}
	return empty
}

// checkEmptyLayer keeps the loss of layer i from leaving a file with only the defaults. The layer may be empty
// if it gave no keys to the existing file, or if a rollout has taken them back.
func (f *fileSync) checkEmptyLayer(i int) error {
	l, last := f.layers[i], replacedDocument(f.target.path)
	hadKeys := l.hadKeys
	if last.Prefix == f.prefix {
		hadKeys = !slices.Contains(last.EmptyLayers, i)
	}
	if !hadKeys || (f.target.populated() && len(f.target.changes()) == 0) ||
		hooks.EndsInRollback(f.cmd.Context(), f.client, l.prefix, cmp.Or(f.writtenAt, last.Revision), l.view.Meta().Index) {
		return nil
	}
	return problem.New("check the prefix, or add --allow-empty", "nothing was written, because there are no keys under %q any more", l.prefix)
}
