package cli

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
	"github.com/holdfast-db/holdfast/internal/transfer"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

// sourceGap is a set of keys that a file may never have covered, so that their absence does not justify a delete.
type sourceGap struct {
	// contains takes a key without the command's prefix.
	contains             func(key string) bool
	hazard, advice, flag string
	// certain makes the gap stop a script even outside strict mode.
	certain bool
	// deleted is the full name of the first key in the gap that the command would delete.
	deleted string
}

// sourceGaps checks the deletes of a preview, so it does not depend on how a command selects its keys.
type sourceGaps []*sourceGap

func (gaps sourceGaps) addDelete(prefix, key string) {
	for _, g := range gaps {
		if g.deleted == "" && g.contains(key) {
			g.deleted = prefix + key
		}
	}
}

// needPreview reports whether guard could object.
func (gaps sourceGaps) needPreview(cmd *cobra.Command) bool {
	return slices.ContainsFunc(gaps, func(g *sourceGap) bool { return !cliutil.AllSet(cmd, g.flag) })
}

// guard requires the flag of each gap in which a key would be deleted.
func (gaps sourceGaps) guard(cmd *cobra.Command) error {
	for _, g := range gaps {
		if g.deleted == "" || cliutil.AllSet(cmd, g.flag) {
			continue
		}
		hazard := fmt.Sprintf("%s, such as %q", g.hazard, g.deleted)
		if g.certain && !cliutil.AllSet(cmd, "dry-run") {
			return problem.New(g.advice+", or confirm with --"+g.flag, "%s", hazard)
		}
		if err := cliutil.Guard(cmd, g.flag, hazard, g.advice); err != nil {
			return err
		}
	}
	return nil
}

// mirrorGaps returns the keys under prefix that are outside the mirrored scopes, if any of those overlaps prefix.
func mirrorGaps(mirrored command.MirroredScopes, prefix, flag string) sourceGaps {
	if !slices.ContainsFunc(mirrored, func(s command.MirroredScope) bool { return s.Overlaps(command.Scope{Prefix: prefix}) }) {
		return nil
	}
	return sourceGaps{{
		contains: func(key string) bool {
			return !slices.ContainsFunc(mirrored, func(s command.MirroredScope) bool { return !s.Copy.Unfinished && s.Contains(prefix+key) })
		},
		hazard: "the source was saved from a partial mirror, so this deletes keys that it may never have received",
		advice: "use a prefix that the mirror covered completely", flag: flag,
	}}
}

// checkRestoredMirror guards the keys that a restore of prefix deletes because another cluster did not mirror them.
func checkRestoredMirror(cmd *cobra.Command, c *client.Client, a snapshotFile, prefix string) error {
	flag := "allow-empty"
	if prefix == "" && cmd.Name() == "restore" {
		flag = "all"
	}
	gaps := mirrorGaps(a.Mirrored, prefix, flag)
	if !gaps.needPreview(cmd) {
		return nil
	}
	foreign, hasKeys, err := foreignSource(cmd.Context(), c, a.Cluster, prefix)
	if foreign != "" && hasKeys {
		_, _, err = c.Undo(cmd.Context(), prefix, client.UndoOptions{
			Archive: io.NewSectionReader(a.file, 0, a.file.Size()), Force: true, DryRun: true,
			Step: func(s command.UndoStep) error {
				if s.Action == command.UndoDelete {
					gaps.addDelete(prefix, strings.TrimPrefix(s.Key, prefix))
				}
				return nil
			},
		})
	}
	if err := guardFailedRead(cmd, "which keys the restore deletes", err, flag); err != nil {
		return err
	}
	return gaps.guard(cmd)
}

// fileGaps returns the gaps of the file that the task reads, if it is a repair.
func (d *directTask) fileGaps(to []transfer.Info) (gaps sourceGaps) {
	if !d.Spec.DeletesAbsent() {
		return nil
	}
	// At the place where it was saved, a snapshot file also covers the keys that were not mirrored.
	if slices.ContainsFunc(to, func(i transfer.Info) bool {
		return i.Cluster != d.flags.file.Cluster || i.Scope.Prefix != d.source.Prefix
	}) {
		gaps = mirrorGaps(d.mirrored, d.source.Prefix, "force")
	}
	e := &d.export
	if d.flags.file.Partial && !e.Truncated {
		gaps = append(gaps, &sourceGap{
			contains: func(string) bool { return true },
			hazard:   "the file is a partial export, so the repair may delete keys that it never covered",
			advice:   "use a complete export, or holdfast kv import, which deletes nothing", flag: "force",
		})
	}
	if d.flags.file.Listing {
		gaps = append(gaps, &sourceGap{
			contains: func(string) bool { return true },
			hazard:   "the file is the output of kv get or kv list, so the repair may delete keys that it omitted",
			advice:   "use holdfast kv export", flag: "force",
		})
	}
	for i, covered := range slices.Compact([]string{e.Recorded(d.flags.file.origin.Prefix), e.Shared}) {
		if covered != "" {
			gaps = append(gaps, &sourceGap{
				contains: func(key string) bool { return !strings.HasPrefix(key, covered) },
				hazard:   fmt.Sprintf("%s has only keys that begin with %q, so the repair deletes all others", e.Path, e.Prefix+covered),
				advice:   "limit the repair to that prefix", flag: "allow-empty", certain: i == 0,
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
	if !covers("") && (len(parts) > 1 || e.Unterminated && e.Recorded(d.flags.file.origin.Prefix) == "") {
		gaps = append(gaps, &sourceGap{
			contains: func(key string) bool { return !covers(key) },
			hazard:   fmt.Sprintf("%s is only known to cover %s, but the repair deletes other keys", e.Path, cliutil.Some(parts, 5)),
			advice:   "repair each exported prefix separately", flag: "allow-empty", certain: len(parts) > 1,
		})
	}
	if e.Unterminated && e.HasKeys {
		gaps = append(gaps, &sourceGap{
			contains: func(key string) bool { return key > e.Last },
			hazard:   fmt.Sprintf("%s may be truncated: it ends at %q, so the repair deletes all later keys", e.Path, e.Prefix+e.Last),
			advice:   "use an export with --format json, whose end can be verified", flag: "force",
		})
	}
	return gaps
}
