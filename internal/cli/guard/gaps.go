package guard

import (
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

// SourceGap is a set of keys that a file may never have covered, so that their absence does not justify a delete.
type SourceGap struct {
	// Contains takes a key without the command's prefix.
	Contains             func(key string) bool
	Hazard, Advice, Flag string
	// Certain makes the gap stop a script even outside strict mode.
	Certain bool
	// deleted is the full name of the first key in the gap that the command would delete.
	deleted string
}

// SourceGaps checks the deletes of a preview, so it does not depend on how a command selects its keys.
type SourceGaps []*SourceGap

// AddDelete records that the command would delete key, which is relative to prefix.
func (gaps SourceGaps) AddDelete(prefix, key string) {
	for _, g := range gaps {
		if g.deleted == "" && g.Contains(key) {
			g.deleted = prefix + key
		}
	}
}

// NeedPreview reports whether guard could object.
func (gaps SourceGaps) NeedPreview(cmd *cobra.Command) bool {
	return slices.ContainsFunc(gaps, func(g *SourceGap) bool { return !cliutil.AllSet(cmd, g.Flag) })
}

// Check requires the flag of each gap in which a key would be deleted.
func (gaps SourceGaps) Check(cmd *cobra.Command) error {
	for _, g := range gaps {
		if g.deleted == "" || cliutil.AllSet(cmd, g.Flag) {
			continue
		}
		hazard := fmt.Sprintf("%s, such as %q", g.Hazard, g.deleted)
		if g.Certain && !cliutil.AllSet(cmd, "dry-run") {
			return problem.New(g.Advice+", or confirm with --"+g.Flag, "%s", hazard)
		}
		if err := cliutil.Guard(cmd, g.Flag, hazard, g.Advice); err != nil {
			return err
		}
	}
	return nil
}

// MirrorGaps returns the keys under prefix that are outside the mirrored scopes, if any of those overlaps prefix.
func MirrorGaps(mirrored command.MirroredScopes, prefix, flag string) SourceGaps {
	if !slices.ContainsFunc(mirrored, func(s command.MirroredScope) bool { return s.Overlaps(command.Scope{Prefix: prefix}) }) {
		return nil
	}
	return SourceGaps{{
		Contains: func(key string) bool {
			return !slices.ContainsFunc(mirrored, func(s command.MirroredScope) bool { return !s.Copy.Unfinished && s.Contains(prefix+key) })
		},
		Hazard: "the source was saved from a partial mirror, so this deletes keys that it may never have received",
		Advice: "use a prefix that the mirror covered completely", Flag: flag,
	}}
}
