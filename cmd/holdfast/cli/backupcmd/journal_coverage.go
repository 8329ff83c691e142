package backupcmd

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/review"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/backup/journal"
	"github.com/holdfast-db/holdfast/internal/mirrorscope"
	"github.com/holdfast-db/holdfast/store/snapfile"
)

// journalCoverage describes the keys that a listing of a journal speaks for. Every line has it, because the format has no header.
type journalCoverage struct {
	// Prefix is set if the listing has only the keys that start with it.
	Prefix string `json:",omitempty"`
	// Partial is set if the listing may lack keys under Prefix.
	Partial bool `json:",omitempty"`
	// ACLMode and Mirrored are as in snapfile.Info, at the end of the listing. The mode off is omitted.
	ACLMode  command.ACLMode            `json:",omitempty"`
	Mirrored mirrorscope.MirroredScopes `json:",omitempty"`
}

// readSource completes c for a listing from the base at p until the given time, which may be zero. That takes a pass of
// its own, because a setting can follow the last key. It ignores errors, which the listing of the same files reports.
func (c *journalCoverage) readSource(ctx context.Context, r *journal.Reader, p journal.Point, until time.Time) {
	c.ACLMode, c.Mirrored = "", nil
	base, _ := r.Replay(ctx, p, p.Span.Last.Revision, nil, func(ch *command.Change) error {
		if until.IsZero() || !ch.Wall.After(until) {
			snapfile.NoteACLMode(&ch.Record, &c.ACLMode)
			snapfile.NoteMirrored(&ch.Record, &c.Mirrored)
		}
		return nil
	})
	if p.Span.Composed() {
		c.Mirrored = append(c.Mirrored, base.Mirrored...)
	}
	c.ACLMode = c.ACLMode.AtLeast(base.ACLMode)
	if !c.ACLMode.Enforces() {
		c.ACLMode = ""
	}
	if !base.Covers(c.Prefix) {
		c.Prefix = base.Prefix
	}
}

// joinedCoverage is the coverage of lines that may have been edited, or come from several listings.
type joinedCoverage struct {
	shared, claimed string // the common prefix of all lines, and the shortest Prefix in any line
	started, marked bool
	mode            command.ACLMode
	mirrored        mirrorscope.MirroredScopes
}

func (c *joinedCoverage) add(line journalChange) {
	c.marked, c.mode = c.marked || line.Partial, c.mode.AtLeast(line.ACLMode)
	for _, scope := range line.Mirrored {
		if !slices.ContainsFunc(c.mirrored, func(s mirrorscope.MirroredScope) bool {
			return s.Copy == scope.Copy && s.Prefix == scope.Prefix && slices.Equal(s.Except, scope.Except)
		}) {
			c.mirrored = append(c.mirrored, scope)
		}
	}
	if line.Prefix != "" && (c.claimed == "" || len(line.Prefix) < len(c.claimed)) {
		c.claimed = line.Prefix
	}
	for _, name := range []string{line.Prefix, line.KV.Key} {
		if name != "" && !c.started {
			c.shared, c.started = name, true
		}
		for name != "" && !strings.HasPrefix(name, c.shared) {
			c.shared = strings.ToValidUTF8(c.shared[:len(c.shared)-1], "")
		}
	}
}

// header describes a journal of the lines. It needs a confirmation if they lack keys under its prefix.
func (c *joinedCoverage) header(cmd *cobra.Command) (_ snapfile.Info, err error) {
	var prefix string
	if c.claimed != "" {
		prefix = c.shared
	}
	if c.marked || prefix != c.claimed {
		hazard := fmt.Sprintf("the changes cover only some of the keys under %q, so a restore from the new journal would delete the others",
			cmp.Or(prefix, "/"))
		_, err = review.Confirm(cmd, command.Plan{Effects: []command.Effect{{Kind: command.EffectMassDelete, Summary: hazard}}}, "")
	}
	return snapfile.Info{Prefix: prefix, ACLMode: c.mode, Mirrored: c.mirrored}, err
}
