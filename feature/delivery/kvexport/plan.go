package kvexport

import (
	"bufio"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"hash/maphash"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
)

// Contents summarizes the records of an export. Equal records give equal values.
type Contents struct {
	keys int
	sum  uint64
}

var contentsSeed = maphash.MakeSeed()

// Add includes a record.
func (c *Contents) Add(p client.Pair) {
	type record struct {
		key, ttl     string
		value, flags uint64
	}
	c.keys++
	c.sum += maphash.Comparable(contentsSeed, record{p.Key, p.TTL, maphash.Bytes(contentsSeed, p.Value), p.Flags})
}

// WhyKeep compares the export in file with its replacement, whose contents are after. It returns the reason to keep the
// file, such as "is not a complete export", or "" if there is none.
func WhyKeep(file io.Reader, previous, next command.BulkSource, after Contents) string {
	var before Contents
	for p, err := range ParsePairs(file) {
		switch {
		case err != nil:
			return "is not a complete export"
		case !strings.HasPrefix(p.Key, next.Prefix):
			return fmt.Sprintf("has keys outside %q", next.Prefix)
		}
		before.Add(p)
	}
	switch {
	case before.keys == 0 || before == after:
	case previous.Cluster != "" && previous.Cluster != next.Cluster:
		return "is an export of cluster " + command.ShortID(previous.Cluster)
	case previous.Root != "" && next.Root != "" && previous.Root != next.Root:
		return fmt.Sprintf("comes from the root prefix %q", previous.Root)
	case next.Revision != 0 && next.Revision < previous.Revision:
		return fmt.Sprintf("has the later index %d", previous.Revision)
	case next.Partial && !previous.Partial:
		return "is complete, and this export is partial"
	case before.keys > 2*after.keys:
		return fmt.Sprintf("has %d keys, and this export has %d", before.keys, after.keys)
	}
	return ""
}

// asideStart is how every line of a set-aside file begins.
const asideStart = `{"revision":`

// PlanImport returns the effects of importing file, for a change that has no keys yet. It fails for a malformed record.
// If a request fails, the plan has the effects that were found before.
func PlanImport(ctx context.Context, c *client.Client, file io.Reader, change command.BulkChange) (plan command.Plan, _ error) {
	in := bufio.NewReader(file)
	if start, _ := in.Peek(len(asideStart)); string(start) == asideStart {
		plan.Add(command.Effect{
			Kind:    command.EffectOverwrite,
			Summary: "a set-aside file may overwrite newer values, unless holdfast backup journal recover applies it",
		})
	}

	var records int
	var extent Extent
	changed := map[string]fingerprint{}
	for p, err := range ParsePairs(in) {
		if errors.Is(err, ErrTruncated) {
			if change.Source.Cluster != "" { // Without the first record, which has the origin, the input is a selection.
				plan.Add(command.Effect{Kind: command.EffectOverwrite, Summary: err.Error()})
			}
			break
		}
		records++
		if err != nil {
			return plan, fmt.Errorf("record %d: %w", records, err)
		}
		if p.Ephemeral {
			continue
		}
		if p.MaybeEphemeral {
			plan.Note(command.EffectLifetime, "a key may end with its session, but an imported copy is permanent", p.Key)
		}
		key := strings.TrimLeft(change.Prefix+p.Key, "/")
		extent.Add(key)
		changed[key] = fingerprintOf(p)
	}

	ask := func() (command.Plan, error) {
		change.Keys = nil
		for _, key := range slices.Sorted(maps.Keys(changed)) {
			change.Keys = append(change.Keys, command.BulkKey{Key: key, TTL: changed[key].ttl})
		}
		return c.PlanKeys(ctx, change)
	}
	found, err := ask()
	if err == nil && len(found.Effects) > 0 {
		// Only now is it worth downloading the target. A key that cannot be read counts as changed.
		_, _ = c.Export(ctx, extent.Shared, func(p client.Pair) error {
			if changed[p.Key] == fingerprintOf(p) {
				delete(changed, p.Key)
			}
			return nil
		}, client.Consistent(), client.Partial(), client.Held())
		if len(changed) < len(change.Keys) {
			found, err = ask()
		}
	}

	plan.Merge(found)
	return plan, err
}

// fingerprint identifies the contents of a key.
type fingerprint struct {
	value [sha256.Size]byte
	flags uint64
	ttl   time.Duration
}

func fingerprintOf(p client.Pair) fingerprint {
	ttl, _ := time.ParseDuration(p.TTL)
	return fingerprint{sha256.Sum256(p.Value), p.Flags, ttl}
}
