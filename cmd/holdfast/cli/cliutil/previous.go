package cliutil

import (
	"fmt"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/internal/util/problem"
)

// KeepPrevious gives the file that an output to path is about to replace a second name, if it has data that the output
// lacks. The function whyKeep completes "it ..." with the reason, or returns "".
func KeepPrevious(cmd *cobra.Command, path string, whyKeep func(previous *os.File) string) error {
	info, exists := statOutput(path)
	if !exists || info.Size() == 0 {
		return nil
	}
	reason := "cannot be read"
	if f, err := os.Open(path); err == nil {
		reason = whyKeep(f)
		_ = f.Close()
	}
	if reason == "" {
		return nil
	}
	target, err := followLinks(path)
	kept := target + ".previous-" + time.Now().UTC().Format("20060102T150405.000Z")
	if err == nil && os.Link(target, kept) != nil { // Some file systems have no links.
		err = os.Rename(target, kept)
	}
	if err != nil {
		return problem.File(path, err)
	}
	out := cmd.OutOrStdout()
	if AllSet(cmd, "json") {
		out = cmd.ErrOrStderr()
	}
	_, err = fmt.Fprintf(out, "kept the previous file as %s, because it %s\n", kept, reason)
	return err
}
