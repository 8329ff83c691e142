package cli

import (
	"fmt"
	"slices"
	"strings"

	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
	"github.com/holdfast-db/holdfast/internal/cli/guard"
	"github.com/holdfast-db/holdfast/internal/transfer"
)

// fileGaps returns the gaps of the file that the task reads, if it is a repair.
func (d *directTask) fileGaps(to []transfer.Info) (gaps guard.SourceGaps) {
	if !d.Spec.DeletesAbsent() {
		return nil
	}
	// At the place where it was saved, a snapshot file also covers the keys that were not mirrored.
	if slices.ContainsFunc(to, func(i transfer.Info) bool {
		return i.Cluster != d.flags.file.Cluster || i.Scope.Prefix != d.source.Prefix
	}) {
		gaps = guard.MirrorGaps(d.mirrored, d.source.Prefix, "force")
	}
	e := &d.export
	if d.flags.file.Partial && !e.Truncated {
		gaps = append(gaps, &guard.SourceGap{
			Contains: func(string) bool { return true },
			Hazard:   "the file is a partial export, so the repair may delete keys that it never covered",
			Advice:   "use a complete export, or holdfast kv import, which deletes nothing", Flag: "force",
		})
	}
	if d.flags.file.Listing {
		gaps = append(gaps, &guard.SourceGap{
			Contains: func(string) bool { return true },
			Hazard:   "the file is the output of kv get or kv list, so the repair may delete keys that it omitted",
			Advice:   "use holdfast kv export", Flag: "force",
		})
	}
	for i, covered := range slices.Compact([]string{e.Recorded(d.flags.file.Record.Prefix), e.Shared}) {
		if covered != "" {
			gaps = append(gaps, &guard.SourceGap{
				Contains: func(key string) bool { return !strings.HasPrefix(key, covered) },
				Hazard:   fmt.Sprintf("%s has only keys that begin with %q, so the repair deletes all others", e.Path, e.Prefix+covered),
				Advice:   "limit the repair to that prefix", Flag: "allow-empty", Certain: i == 0,
			})
		}
	}
	parts := d.flags.file.Parts
	if parts == nil { // Of several appended exports without marks, only the last is recorded.
		parts = []string{d.flags.file.Prefix}
	}
	covers := func(key string) bool {
		return slices.ContainsFunc(parts, func(part string) bool { return strings.HasPrefix(e.Prefix+key, part) })
	}
	if !covers("") && (len(parts) > 1 || e.Unterminated && e.Recorded(d.flags.file.Record.Prefix) == "") {
		gaps = append(gaps, &guard.SourceGap{
			Contains: func(key string) bool { return !covers(key) },
			Hazard:   fmt.Sprintf("%s is only known to cover %s, but the repair deletes other keys", e.Path, cliutil.Some(parts, 5)),
			Advice:   "repair each exported prefix separately", Flag: "allow-empty", Certain: len(parts) > 1,
		})
	}
	if e.Unterminated && e.HasKeys {
		gaps = append(gaps, &guard.SourceGap{
			Contains: func(key string) bool { return key > e.Last },
			Hazard:   fmt.Sprintf("%s may be truncated: it ends at %q, so the repair deletes all later keys", e.Path, e.Prefix+e.Last),
			Advice:   "use an export with --format json, whose end can be verified", Flag: "force",
		})
	}
	return gaps
}
