package backupcmd

import (
	"context"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/display"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/backup/journal"
	"github.com/holdfast-db/holdfast/feature/recovery/lost"
	"github.com/holdfast-db/holdfast/internal/util/problem"
	"github.com/holdfast-db/holdfast/internal/util/units"
)

func newJournalVerify() *cobra.Command {
	var (
		files  JournalFlags
		asJSON bool
	)
	cmd := &cobra.Command{
		Use:   "verify LOCATION",
		Short: "Verify a backup or journal and show its coverage",
		Long: `Read and verify a whole backup or journal, and show the points in time that it
can restore. No cluster is needed.

Without manifest.json, the command cannot tell whether the newest files are
missing, and fails.

Exit status: 0 if it is intact, 1 if it is corrupt or missing, 2 if it could not
be read.`,
		Example: `  holdfast backup journal verify s3://backups/holdfast --identity-file backup.key`,
		Args:    cliutil.Args(1, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			files.Location = args[0]
			r, v, err := verifyJournal(cmd.Context(), &files)
			if err != nil {
				return err
			}
			r.Close()
			if asJSON {
				err = cliutil.WriteJSON(cmd.OutOrStdout(), newVerifyReport(&v))
			} else {
				err = printVerifyResult(cmd.OutOrStdout(), &v)
			}
			if len(v.Faults) > 0 {
				return problem.New("run holdfast backup journal --repair --to LOCATION to list the files to quarantine", "%w", command.ErrJournal)
			}
			if v.EndUnknown {
				return problem.New(lost.EndUnknownRemedy, "%w", command.ErrJournal.With(lost.EndUnknown))
			}
			lost.WarnIfEndUnknown(cmd.ErrOrStderr(), r)
			return err
		},
	}
	files.AddIdentity(cmd)
	cmd.Flags().BoolVar(&asJSON, "json", false, "print JSON")
	return cmd
}

func verifyJournal(ctx context.Context, files *JournalFlags) (r *journal.Reader, v journal.VerifyResult, err error) {
	if r, err = files.Open(ctx); err != nil {
		return nil, v, err
	}
	switch v, err = r.Verify(ctx); {
	case err != nil:
		err = cliutil.WithStatus(cliutil.ExitUncheckable, err)
	case r.Files == 0 && len(v.Faults) == 0:
		err = problem.New("check the location", "%s contains no journal", files.Location)
	case v.Sealed && files.IdentityFile != "":
		err = cliutil.WithStatus(cliutil.ExitUncheckable, problem.New("add every key that the journal was encrypted for to the file",
			"the keys in %s cannot decrypt the whole journal", files.IdentityFile))
	default:
		return r, v, nil
	}
	r.Close()
	return nil, v, err
}

// verifyReport is the JSON output of journal verify.
type verifyReport struct {
	Restorable   command.Coverage
	Files, Bytes uint64
	Faults       []string
	Sealed       bool
	EndUnknown   bool `json:",omitempty"`
}

func newVerifyReport(v *journal.VerifyResult) verifyReport {
	return verifyReport{
		Restorable: v.Left.Coverage(),
		Files:      v.Left.Files,
		Bytes:      v.Left.Bytes,
		Faults:     append([]string{}, v.Faults...),
		Sealed:     v.Sealed,
		EndUnknown: v.EndUnknown,
	}
}

func printVerifyResult(w io.Writer, v *journal.VerifyResult) error {
	rows := [][]string{{"TIMELINE", "EPOCH", "RESTORES FROM", "TO", "REVISIONS", "BASES", "SEGMENTS"}}
	coverage := v.Left.Coverage()
	for i, c := range coverage {
		s := &v.Left.Spans[i]
		rows = append(rows, []string{
			fmt.Sprint(c.Timeline), fmt.Sprint(c.First.Epoch), display.ZonedTime(c.First.Time), display.ZonedTime(c.Until),
			fmt.Sprintf("%d to %d", c.First.Revision, c.Last.Revision), fmt.Sprint(len(s.Bases)), fmt.Sprint(len(s.Segments)),
		})
	}
	return cliutil.Buffered(w, func(w io.Writer) error {
		err := display.FitTable(w, rows, 0, display.TerminalWidth(w))
		for _, note := range TimelineNotes(coverage) {
			fmt.Fprintln(w, "note:", note)
		}
		for _, fault := range v.Faults {
			fmt.Fprintln(w, "fault:", cliutil.Printable(fault))
		}
		if len(v.Faults) == 0 {
			verdict := "intact"
			if v.EndUnknown {
				verdict = "valid, but perhaps incomplete"
			}
			fmt.Fprintf(w, "%s: %s, %s\n", verdict, units.Plural(v.Left.Files, "file"), units.Bytes(v.Left.Bytes))
		}
		if v.Quarantined > 0 {
			fmt.Fprintf(w, "note: a repair has quarantined %s, named quarantine-*\n", units.Plural(v.Quarantined, "file"))
		}
		if v.Sealed {
			fmt.Fprintln(w, "encrypted: only checksums and file endings were verified; use --identity-file to verify the contents")
		}
		return err
	})
}

// TimelineNotes describes the places where one interval does not simply continue the one before.
func TimelineNotes(c command.Coverage) (notes []string) {
	for i := 1; i < len(c); i++ {
		switch was, next := &c[i-1], &c[i]; {
		case next.Follows > was.Last.Revision:
			notes = append(notes, fmt.Sprintf("the changes between %s and %s cannot be restored",
				display.ZonedTime(was.Last.Time), display.ZonedTime(next.First.Time)))
		case next.Follows < was.Last.Revision && next.First.Epoch > was.First.Epoch:
			notes = append(notes, fmt.Sprintf("revisions %d to %d of timeline %d did not reach the new home site; holdfast backup journal recover adds them to the promoted cluster, but not to a rebuilt one, "+
				"where holdfast restore --timeline %[3]d --prefix PREFIX --from LOCATION can reset a prefix to the end of that timeline",
				next.Follows+1, was.Last.Revision, was.Timeline))
		case next.Follows < was.Last.Revision:
			notes = append(notes, fmt.Sprintf("the cluster was reverted after timeline %d, which has changes that timeline %d lacks",
				was.Timeline, next.Timeline))
		}
	}
	return notes
}

func repairJournal(cmd *cobra.Command, files *JournalFlags, yes bool) error {
	r, v, err := verifyJournal(cmd.Context(), files)
	if err != nil {
		return err
	}
	defer r.Close()
	out := cmd.OutOrStdout()
	if err := printVerifyResult(out, &v); err != nil || len(v.Faults) == 0 {
		return err
	}
	for _, f := range v.Drop {
		fmt.Fprintf(out, "would quarantine the %s %s\n", f.Kind, cliutil.Printable(f.Name))
	}
	fmt.Fprintln(out, "a file can also appear missing because the store omits it from a listing; to undo a repair, remove the prefix quarantine- from the file names")
	if err := cliutil.Confirm(cmd, yes, fmt.Sprintf("quarantine %s, and accept the gaps", units.Plural(len(v.Drop), "file"))); err != nil {
		return err
	}
	if err := r.Repair(cmd.Context(), v); err != nil {
		return cliutil.WithStatus(cliutil.ExitUnavailable, err)
	}
	_, err = fmt.Fprintln(out, "repaired; quarantined files are named quarantine-*, and the journal's writer will fetch the missing changes if they are still in history")
	return err
}
