package kvcmd

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"iter"
	"maps"
	"math"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
	"github.com/holdfast-db/holdfast/internal/cli/guard"
	"github.com/holdfast-db/holdfast/internal/cli/keyfile"
	"github.com/holdfast-db/holdfast/internal/cli/kvexport"
	"github.com/holdfast-db/holdfast/internal/cli/origin"
	"github.com/holdfast-db/holdfast/internal/remotecopy/foreign"
)

// importCheck checks the origin of the input of kv import.
type importCheck struct {
	origin.Record
	cmd     *cobra.Command
	c       *client.Client
	prefix  string // is added to each key
	cluster string // of the target
	root    string // of the token, if the input names one
	streams bool   // the input can be read only once, so the checks can only warn
	skipped bool   // no node responded before the import
}

// start runs the checks that precede the import. It first copies a pipe to a file if they could stop the command.
func (k *importCheck) start(in *cliutil.Source) error {
	if cliutil.MustConfirm(k.cmd, cliutil.AllSet(k.cmd, "allow-wider", "allow-foreign")) {
		if err := in.Spool(k.cmd); err != nil {
			return err
		}
	}
	f := in.File()
	if k.streams = f == nil; k.streams {
		var start bytes.Buffer
		k.Record = origin.Record{}.WithRecords(io.TeeReader(in.Reader, &start), 1)
		in.Reader = io.MultiReader(&start, in.Reader)
	} else {
		k.Record = origin.OfExport(f)
	}
	if err := k.CheckExposure(k.cmd, k.c); err != nil {
		return err
	}
	hazard, replaced, err := k.findReplaced(f)
	if !cliutil.MustConfirm(k.cmd, false) && guard.CannotConnect(err) { // The import itself retries until --timeout.
		k.skipped = true
		return nil
	}
	if err == nil && !k.streams {
		err = k.CheckReaders(k.cmd, k.c, k.cluster, "", k.prefix, keyfile.Lister(f, foreign.Names{}))
	}
	if err == nil && !k.streams && hazard == "" {
		err = k.checkEdited(f)
	}
	if err != nil {
		return err
	}
	if k.streams && hazard != "" {
		return cliutil.Guard(k.cmd, "allow-foreign", hazard+", where it may replace keys", origin.ForeignAdvice)
	}
	if replaced != "" {
		return origin.GuardForeign(k.cmd, hazard, replaced)
	}
	return origin.GuardRerooted(k.cmd, k.RerootedAt("the file", k.root, "", k.prefix), "allow-foreign")
}

// findReplaced describes the hazard if the target has keys, and may not be the input's origin. Unless f is nil,
// it also returns the first key that the import changes there.
func (k *importCheck) findReplaced(f *os.File) (hazard, replaced string, err error) {
	k.root, err = k.CurrentRoot(k.cmd, k.c, "allow-foreign")
	if err != nil || cliutil.AllSet(k.cmd, "allow-foreign") && !k.Mode.Enforces() {
		return "", "", err
	}
	err = guard.Read(k.cmd, "whether the file replaces keys of another cluster", func(ctx context.Context) error {
		keys, meta, err := k.c.Keys(ctx, k.prefix, "", client.Stale(), client.Limit(1))
		if k.cluster = meta.ClusterID(); err != nil || len(keys) == 0 && !meta.Filtered || cliutil.AllSet(k.cmd, "allow-foreign") {
			return err
		}
		if hazard = cmp.Or(k.ForeignTo(meta.Address, k.cluster), k.RerootedAt("the file", k.root, "", k.prefix)); k.Cluster == "" {
			hazard = k.UnknownAt(meta.Address)
		}
		if hazard != "" && f != nil {
			replaced, err = firstReplaced(ctx, k.c, f, k.prefix)
		}
		return err
	}, "allow-foreign")
	return hazard, replaced, err
}

// watch passes pairs on. If they come from a stream, it warns of those that more clients can then read.
func (k *importCheck) watch(pairs iter.Seq2[client.Pair, error]) iter.Seq2[client.Pair, error] {
	if !k.streams || cliutil.AllSet(k.cmd, "allow-wider") || k.prefix == "" && !k.Mode.Enforces() {
		return pairs
	}
	const batch = 100_000
	return func(yield func(client.Pair, error) bool) {
		var keys []string
		check := func() { // The import reports a node that cannot be reached.
			_ = k.CheckReaders(k.cmd, k.c, k.cluster, "", k.prefix, func(context.Context) ([]string, error) { return keys, nil })
			keys = nil
		}
		for p, err := range pairs {
			if err != nil || len(keys) == batch {
				check()
			}
			if keys = append(keys, p.Key); !yield(p, err) {
				return
			}
		}
		check()
	}
}

// importedKeys holds the contents of an import by key, with hashes in place of the values.
type importedKeys struct {
	contents map[string]command.Content
	prefix   string // of all keys
}

func hashedContent(p client.Pair) command.Content {
	sum := sha256.Sum256(p.Value)
	ttl, _ := time.ParseDuration(p.TTL)
	return command.Content{Value: sum[:], Flags: p.Flags, TTL: ttl}
}

// readImportedKeys returns the keys that an import of f writes under prefix.
func readImportedKeys(f *os.File, prefix string) importedKeys {
	var extent kvexport.Extent
	contents := map[string]command.Content{}
	for p, err := range kvexport.ParsePairs(io.NewSectionReader(f, 0, math.MaxInt64)) {
		if err == nil && !p.Ephemeral { // The import reports a malformed record.
			extent.Add(p.Key)
			contents[strings.TrimLeft(prefix+p.Key, "/")] = hashedContent(p)
		}
	}
	return importedKeys{contents, prefix + extent.Shared}
}

// compare calls fn for each of the keys that exists in the cluster, until fn returns false.
func (k importedKeys) compare(ctx context.Context, c *client.Client, at client.ReadOption, fn func(key string, equal bool) bool) error {
	_, err := c.Export(ctx, k.prefix, func(p client.Pair) error {
		if next, ok := k.contents[p.Key]; ok && !fn(p.Key, next.Equal(hashedContent(p))) {
			return keyfile.ErrEnough
		}
		return nil
	}, at, client.Partial(), client.Held())
	if errors.Is(err, keyfile.ErrEnough) {
		return nil
	}
	return err
}

// firstReplaced returns the first existing key that an import of f would change, or "".
func firstReplaced(ctx context.Context, c *client.Client, f *os.File, prefix string) (first string, err error) {
	err = readImportedKeys(f, prefix).compare(ctx, c, client.Consistent(), func(key string, equal bool) bool {
		if !equal {
			first = key
		}
		return equal
	})
	return first, err
}

// checkEdited requires --force if some records of an export were edited, and the others revert later changes.
// An export without edits is a backup, whose purpose is to revert them.
func (k *importCheck) checkEdited(f *os.File) error {
	recorded := origin.Of(f)
	if k.prefix != "" || recorded.Digest == "" || recorded.Cluster != k.cluster || cliutil.AllSet(k.cmd, "force") {
		return nil
	}
	if sum, _ := cliutil.SumOfFile(origin.PathOf(f)); origin.DigestOfSum([]byte(sum)) == recorded.Digest {
		return nil
	}
	var hazard string
	err := guard.Read(k.cmd, "whether the file reverts later changes", func(ctx context.Context) (err error) {
		hazard, err = readImportedKeys(f, "").revertedSince(ctx, k.c, recorded.Revision)
		return err
	}, "force")
	if err != nil || hazard == "" {
		return err
	}
	return cliutil.Guard(k.cmd, "force", hazard, "export the keys again, and repeat the edit")
}

// revertedSince describes the first key that is as it was at the revision of the export, but has changed since.
func (k importedKeys) revertedSince(ctx context.Context, c *client.Client, revision uint64) (hazard string, err error) {
	unedited := map[string]bool{}
	err = k.compare(ctx, c, client.AtRevision(revision, 0), func(key string, equal bool) bool {
		if equal {
			unedited[key] = true
		}
		return true
	})
	if errors.Is(err, command.ErrCompacted) {
		_, meta, err := c.Keys(ctx, k.prefix, "", client.Consistent(), client.Held(), client.Limit(1))
		if meta.Index > revision {
			hazard = "the file was edited, and may revert changes since its export that are no longer in history"
		}
		return hazard, err
	} else if err != nil || len(unedited) == len(k.contents) {
		return "", err
	}
	err = k.compare(ctx, c, client.Consistent(), func(key string, equal bool) bool {
		if equal {
			delete(unedited, key)
		}
		return true
	})
	if err != nil || len(unedited) == 0 {
		return "", err
	}
	return fmt.Sprintf("besides its edits, the file reverts a later change of %q", slices.Min(slices.Collect(maps.Keys(unedited)))), nil
}
