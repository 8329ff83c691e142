// Package lostwrites prints the plans of package lost, for all commands that use them.
package lostwrites

import (
	"errors"
	"fmt"
	"io"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/display"
	"github.com/holdfast-db/holdfast/feature/recovery/lost"
)

// Print prints the planned action for each key.
func Print(cmd *cobra.Command, keys []*lost.Key) error {
	return cliutil.Buffered(cmd.OutOrStdout(), func(w io.Writer) error {
		for _, k := range keys {
			line := fmt.Sprintf("%-8s %s", k.Action, k.Key)
			if k.Action == "put" {
				line += " = " + strconv.Quote(display.Excerpt(k.Last.Value)) + display.TTLSuffix(k.Last.TTL)
			}
			switch {
			case k.Conflict != "":
				line = fmt.Sprintf("CONFLICT %s  kept, %s", k.Action+line[8:], k.Conflict)
				if k.Recovered {
					line += " (an earlier run recovered it)"
				}
			case k.Ephemeral && k.Action == "delete":
				line += "  ends with its session"
			case k.Ephemeral:
				line = fmt.Sprintf("%-8s %s  ends with its session", "skip", k.Key)
			case k.Action == "none" && k.Expired && k.Current > 0:
				line = fmt.Sprintf("%-8s %s  expired in the lost writes, and keeps its TTL here", "skip", k.Key)
			case k.Action == "none":
				continue
			}
			if len(k.Sources) > 0 {
				line += "  from " + cliutil.Some(k.Sources, cliutil.NamesShown)
			}
			if k.Replaces != "" {
				line += ", later than the write in " + k.Replaces
			}
			fmt.Fprintln(w, cliutil.Printable(line))
		}
		return nil
	})
}

// WithStatus gives an interrupted recovery its exit status.
func WithStatus(err error) error {
	if errors.Is(err, lost.ErrInterrupted) {
		return cliutil.WithStatus(cliutil.ExitUnavailable, err)
	}
	return err
}
