package backupcmd

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/internal/util/problem"
	"github.com/holdfast-db/holdfast/internal/util/units"
	"github.com/holdfast-db/holdfast/store"
	"github.com/holdfast-db/holdfast/store/check"
)

// checkReport is the JSON output of the check command.
type checkReport struct {
	OK bool
	check.Stats
	// Found holds the first checkShown problems and notes.
	Found []check.Problem
}

const (
	// checkShown is the maximum number of findings that are kept and shown.
	checkShown = 1000
	// checkQuiet is how long a check runs before it shows its progress.
	checkQuiet = 2 * time.Second
)

// NewCheckCommand returns the command "holdfast check".
func NewCheckCommand() *cobra.Command {
	var asJSON bool
	cmd := &cobra.Command{
		Use:   "check DATA_DIR",
		Short: "Check the data directory of a stopped node",
		Long: `Verify the checksums and consistency of a stopped node's data directory, and
list any problems. Nothing is modified. Findings marked as notes are not
corruption: the node handles them when it next starts.

Exit status: 0 if there are no problems, 1 if data is corrupt, 2 if the
directory could not be checked.`,
		Example: `  holdfast check /var/lib/holdfast`,
		Args: func(cmd *cobra.Command, args []string) error {
			return cliutil.WithStatus(cliutil.ExitUncheckable, cliutil.Args(1, 1)(cmd, args))
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			r, err := checkDir(cmd.Context(), args[0], cmd.ErrOrStderr())
			if err != nil {
				return cliutil.WithStatus(cliutil.ExitUncheckable, err)
			}
			err = cliutil.Report(cmd, asJSON, r, r.print)
			if err != nil {
				return cliutil.WithStatus(cliutil.ExitUncheckable, err)
			}
			if !r.OK {
				return problem.New("follow the steps listed above", "data directory %s has %s", args[0], units.Plural(r.Problems, "problem"))
			}
			return nil
		},
	}
	cmd.Flags().BoolVar(&asJSON, "json", false, "print JSON")
	cmd.SetFlagErrorFunc(func(cmd *cobra.Command, err error) error {
		return cliutil.WithStatus(cliutil.ExitUncheckable, cliutil.ExplainFlag(cmd, err))
	})
	return cmd
}

// checkDir verifies a data directory. If ctx is cancelled first, it returns and abandons the check,
// which needs no cleanup.
func checkDir(ctx context.Context, dir string, errs io.Writer) (checkReport, error) {
	var (
		r    = checkReport{Found: []check.Problem{}}
		err  error
		done = make(chan struct{})
	)
	go func() {
		defer close(done)
		r.Stats, err = check.Dir(dir, store.VerifySavedDelta, func(p check.Problem) {
			if len(r.Found) < checkShown {
				r.Found = append(r.Found, p)
			}
		})
		r.OK = r.Problems == 0
	}()
	begin := time.Now()
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	shown := false
	defer func() {
		if shown {
			cliutil.DrawStatusLine(errs, "")
		}
	}()
	for {
		select {
		case <-done:
			return r, err
		case <-ctx.Done():
			return checkReport{}, ctx.Err()
		case <-tick.C:
			if took := time.Since(begin); took > checkQuiet && cliutil.IsTerminal(errs) {
				shown = true
				cliutil.DrawStatusLine(errs, fmt.Sprintf("checking %s for %s", dir, units.Span(took)))
			}
		}
	}
}

func (r checkReport) print(w io.Writer) error {
	log := "empty"
	if r.LogLast > 0 {
		log = fmt.Sprintf("%s, entries %d to %d", r.LogStore, r.LogFirst, r.LogLast)
	}
	result := "no problems found"
	if !r.OK {
		result = units.Plural(r.Problems, "problem")
	}
	if r.Notes > 0 {
		result += ", " + units.Plural(r.Notes, "note")
	}

	if err := cliutil.Table(w, [][]string{
		{"Node", r.ID},
		{"Log", log},
		{"Revision", fmt.Sprintf("%d (Raft index %d), history from %d", r.Revision, r.RaftIndex, r.Oldest)},
		{"Keys", fmt.Sprintf("%s (%s)", units.Count(r.Keys), units.Bytes(r.DataBytes))},
		{"Records", units.Count(r.Records)},
		{"Result", result},
	}); err != nil || len(r.Found) == 0 {
		return err
	}

	rows := [][]string{{"FINDING", "FILE", "TABLE", "AT", "WHAT"}}
	var hints []string
	for _, p := range r.Found {
		kind := "problem"
		if p.Note {
			kind = "note"
		}
		rows = append(rows, []string{kind, p.File, p.Table, p.At, p.What})
		if hint := p.File + ": " + p.Hint; p.Hint != "" && (len(hints) == 0 || hints[len(hints)-1] != hint) {
			hints = append(hints, hint)
		}
	}

	out := bufio.NewWriter(w) // keeps the first write error for Flush
	fmt.Fprintln(out)
	_ = cliutil.Table(out, rows)
	if more := r.Problems + r.Notes - uint64(len(r.Found)); more > 0 {
		hints = append([]string{fmt.Sprintf("and %s more", units.Count(more))}, hints...)
	}
	for _, h := range hints {
		fmt.Fprintln(out, cliutil.Printable(h))
	}
	return out.Flush()
}
