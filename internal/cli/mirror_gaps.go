package cli

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
	"github.com/holdfast-db/holdfast/internal/cli/origin"
	"github.com/holdfast-db/holdfast/internal/transfer"
)

// guardMirrorGaps objects to writing an unfinished copy, and to dropping local values that a mirror may have left out.
func (f *followFlags) guardMirrorGaps(cmd *cobra.Command, gaps *transfer.MirrorGaps, target followTarget, records []command.Record) error {
	if gaps == nil {
		return nil
	}
	const advice = "read from the mirror's owner"
	source := f.source(origin.Record{})
	if gaps.Unfinished {
		hazard := fmt.Sprintf("a mirror has not copied all keys under %q", source.Prefix)
		if err := cliutil.Guard(cmd, "partial", hazard, "wait until it is in sync, "+advice); err != nil {
			return err
		}
	}
	for _, file := range target.replaced(records) {
		switch {
		// If this cluster has supplied the file, then its key was really deleted.
		case file.deleted && gaps.Contains(file.becomes) && origin.KeyNoteAt(file.path).Cluster != source.Cluster:
			return cliutil.Guard(cmd, "force", cliutil.Printable(file.path)+" "+transfer.WouldDeleteUncovered, "skip such files with --exclude, "+advice)
		case file.becomes == "" && !gaps.Unfinished && !file.Partial && file.Cluster != source.Cluster && len(origin.RegularContents(file.path)) > 0 && !cliutil.AllSet(cmd, "force"):
			return cliutil.Guard(cmd, "partial", file.path+" would be replaced, although it may have values that the mirror leaves out", advice)
		}
	}
	return nil
}
