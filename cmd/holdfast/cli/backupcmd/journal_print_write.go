package backupcmd

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"iter"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/display"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/review"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/backup/journal"
	"github.com/holdfast-db/holdfast/feature/recovery/lost"
	"github.com/holdfast-db/holdfast/internal/provenance"
	"github.com/holdfast-db/holdfast/internal/util/jsondec"
	"github.com/holdfast-db/holdfast/internal/util/problem"
	"github.com/holdfast-db/holdfast/internal/util/sniff"
	"github.com/holdfast-db/holdfast/internal/util/units"
	"github.com/holdfast-db/holdfast/store/snapfile"
)

func newJournalPrint() *cobra.Command {
	var (
		files                JournalFlags
		prefix, since, until string
		asJSON               bool
	)
	cmd := &cobra.Command{
		Use:   "print LOCATION",
		Short: "List the changes in a journal",
		Long: `List the key changes in a journal, oldest first. Each timeline starts with the
keys of its first base snapshot, which have no timestamp.

With --json, each change is one line that includes the full value, in the format
that "holdfast backup journal write" reads. A line whose Op is "reset" means that the
next base snapshot replaces all keys. A "gap" line means that files are missing
before the following changes, and the command then fails.`,
		Example: `  holdfast backup journal print /srv/journal --prefix app/ --since '1h ago'`,
		Args:    cliutil.Args(1, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			from, wrong := display.ParseTimeFlag("--since", since)
			to, err := display.ParseTimeFlag("--until", until)
			if err = cmp.Or(wrong, err); err != nil {
				return err
			}

			files.Location = args[0]
			r, err := files.Open(cmd.Context())
			if err != nil {
				return err
			}
			defer r.Close()

			_, incomplete := r.Newest()
			if len(r.Spans) == 0 || errors.Is(incomplete, command.ErrNoPointInTime) {
				return incomplete
			}
			lost.WarnIfEndUnknown(cmd.ErrOrStderr(), r)

			cliutil.ProtectOutput(cmd)
			return cmp.Or(cliutil.Buffered(cmd.OutOrStdout(), func(w io.Writer) error {
				return printJournal(cmd.Context(), r, prefix, from, to, asJSON, func(ch client.Change, marks journalMarks) error {
					return printChange(w, ch, marks, asJSON)
				})
			}), r.Err(), incomplete)
		},
	}

	files.AddIdentity(cmd)
	files.AddTimeline(cmd)
	flags := cmd.Flags()
	flags.StringVar(&prefix, "prefix", "", "key prefix to list changes for")
	flags.StringVar(&since, "since", "", "earliest time to list changes for")
	flags.StringVar(&until, "until", "", "latest time to list changes for")
	flags.BoolVar(&asJSON, "json", false, "print each change as a line of JSON")
	return cmd
}

// opReset is the operation of the line that separates two timelines.
const opReset client.Op = "reset"

// opGap is the operation of the line that stands for missing changes.
const opGap client.Op = "gap"

func printJournal(
	ctx context.Context, r *journal.Reader, prefix string, from, to time.Time, withSource bool, show func(client.Change, journalMarks) error,
) error {
	wanted := func(t time.Time) bool { return !t.Before(from) && (to.IsZero() || !t.After(to)) }
	started, covered := false, journalCoverage{Prefix: prefix}
	for i := range r.Spans {
		s := &r.Spans[i]
		first := s.First()
		if r.Timeline != 0 && s.Timeline.Number != r.Timeline {
			continue
		}

		if started && wanted(first.Time) {
			if err := show(client.Change{Index: first.Revision, Op: opReset, Time: first.Time}, journalMarks{journalCoverage: covered}); err != nil {
				return err
			}
		}
		started, covered.Partial = true, first.Time.Before(from)

		for _, base := range s.Bases {
			if base.To.Time.Before(from) {
				first = base.To
			}
		}
		start := journal.Point{Moment: first, Span: s}
		if withSource {
			covered.readSource(ctx, r, start, to)
		}

		var session string // of the current change, before it is marked
		marked := snapfile.MarkEphemeral(snapfile.Under(&prefix, func(c *command.Change) error {
			ch := client.Change{Index: c.At.Revision, Op: client.OpPut, Record: c.Record, Time: c.Wall.UTC(), Author: command.DecodeAuthor(c.Author)}
			if c.Deleted {
				ch.Op = client.OpDelete
			}
			if !wanted(cmp.Or(c.Wall, first.Time)) {
				return nil
			}
			ch.Record.Session = session
			return show(ch, journalMarks{c.Record.Session == command.EphemeralSession, covered})
		}))
		each := func(c *command.Change) error {
			session = c.Record.Session
			return marked(c)
		}

		_, err := r.Replay(ctx, start, s.Last.Revision, nil, each)
		if err == nil && r.Err() != nil && (to.IsZero() || to.After(s.Last.Time)) {
			err = r.ReplayOrphans(ctx, i, func(end command.PointInTime) error {
				return show(client.Change{Index: end.Revision, Op: opGap, Time: end.Time}, journalMarks{journalCoverage: covered})
			}, each)
		}
		if err != nil {
			return WithKeyRemedy(err)
		}
	}
	return nil
}

// journalChange is a line of JSON that "journal print" writes and "journal write" reads.
type journalChange struct {
	display.Change
	journalMarks
}

// journalMarks holds the fields that a restore needs in addition to a change.
type journalMarks struct {
	// Ephemeral is set if the key ends with its session, so that a restore must leave it out.
	Ephemeral bool `json:",omitempty"`
	journalCoverage
}

func printChange(w io.Writer, ch client.Change, marks journalMarks, asJSON bool) error {
	if asJSON {
		return json.NewEncoder(w).Encode(journalChange{display.ChangeOf(ch), marks})
	}
	line := fmt.Sprintf("%-8d %-19s %-6s %s", ch.Index, cmp.Or(display.HistoryRow(ch)[1], "(base)"), ch.Op, ch.Record.Key)
	if ch.Op == client.OpPut {
		line += " = " + display.Excerpt(ch.Record.Value) + display.TTLSuffix(ch.Record.TTL)
	}
	if ch.Author != nil {
		line += "  " + display.ByAuthor(ch.Author)
	}
	_, err := fmt.Fprintln(w, cliutil.Printable(line))
	return err
}

// WithKeyRemedy adds a remedy to an error about a missing or wrong decryption key.
func WithKeyRemedy(err error) error {
	if errors.Is(err, journal.ErrWrongKey) {
		return problem.New("add the secret key that the journal was encrypted for to the identity file", "%w", err)
	} else if errors.Is(err, journal.ErrNoKey) {
		return problem.New("specify the file with the secret key as --identity-file", "%w", err)
	}
	return err
}

func newJournalWrite() *cobra.Command {
	var files JournalFlags
	cmd := &cobra.Command{
		Use:   "write LOCATION [FILE]",
		Short: "Create a journal from changes in JSON",
		Long: `Create a journal from the changes in FILE or on standard input, in the format of
"holdfast backup journal print --json":

  {"Op":"put","KV":{"Key":"a","Value":"aGk="},"Time":"2026-03-01T14:05:00Z"}
  {"Op":"delete","KV":{"Key":"a"}}

Consecutive changes with the same Index become one revision, and revisions are
renumbered. A change without a Time gets the time of the previous change, or
1970 if there is none. The new journal belongs to no cluster: you can print and
restore it, but not continue it.`,
		Example: `  holdfast backup journal write /srv/edited-journal changes.ndjson`,
		Args:    cliutil.Args(1, 2),
		RunE: func(cmd *cobra.Command, args []string) error {
			in, err := cliutil.OpenSource(cmd, append(args, "-")[1])
			if err != nil {
				return err
			}
			defer in.Close()
			files.Location = args[0]
			to, recipients, err := files.forWriting(cmd)
			if err != nil {
				return err
			}
			var covered joinedCoverage
			last, err := journal.Compose(cmd.Context(), to, recipients, readChanges(in, &covered), func() (snapfile.Info, error) { return covered.header(cmd) })
			if err == nil {
				_, err = fmt.Fprintf(cmd.OutOrStdout(), "wrote %s to %s\n", units.Plural(last.Revision-1, "revision"), files.Location)
			}
			return err
		},
	}
	files.addRecipients(cmd)
	review.AddFlags(cmd)
	return cmd
}

// readChanges parses the JSON lines that printChange writes, and adds each to covered.
func readChanges(in io.Reader, covered *joinedCoverage) iter.Seq2[command.Change, error] {
	return func(yield func(command.Change, error) bool) {
		text, _ := sniff.DecodeText(in)
		lines := json.NewDecoder(text)
		for n, at := 1, time.Unix(0, 0); ; n++ {
			line, err := nextChange(lines)
			op := client.Op(strings.ToLower(string(line.Op)))
			var ttl cliutil.TTLFlag
			switch at = cmp.Or(line.Time, at); {
			case err == io.EOF:
				return
			case err != nil:
			case op == opGap:
				err = fmt.Errorf("changes up to revision %d are missing; to apply the later changes without them, remove this line", line.Index)
			case at.Year() < 1969 || at.Year() > 2200:
				err = fmt.Errorf("the year %d is out of range", at.Year())
			case op == opReset:
				line.KV = display.Entry{}
			case op != client.OpPut && op != client.OpDelete:
				err = fmt.Errorf("the field Op is %q, but must be put, delete or reset", line.Op)
			case !reachableKey(line.KV.Key):
				err = fmt.Errorf("%.80q is not a valid key", line.KV.Key)
			case line.KV.TTL != "" && op == client.OpPut:
				err = ttl.Set(line.KV.TTL)
			}
			if err != nil {
				err = problem.New("see holdfast backup journal write --help for the format", "change %d: %w", n, err)
			}

			covered.add(line)
			var session string
			if line.Ephemeral && op == client.OpPut {
				session = command.EphemeralSession
			}
			if !yield(command.Change{
				At: command.Position{Revision: line.Index}, Deleted: op != client.OpPut, Wall: at,
				Record: command.Record{Key: line.KV.Key, Value: line.KV.Value, Flags: line.KV.Flags, TTL: time.Duration(ttl), Session: session},
				Author: provenance.AuthorOf(provenance.WithAuthor(context.Background(), line.Author)),
			}, err) {
				return
			}
		}
	}
}

// nextChange decodes one change.
func nextChange(lines *json.Decoder) (line journalChange, err error) {
	var text json.RawMessage
	if err := lines.Decode(&text); err != nil {
		return line, err
	}
	err = jsondec.DecodeStrictly(text, &line)
	return line, err
}

// reachableKey reports whether key can be addressed through the HTTP API.
func reachableKey(key string) bool {
	hasDotSegment := strings.Contains("/"+key+"/", "/./") || strings.Contains("/"+key+"/", "/../")
	return key != "" && len(key) <= command.MaxKey && cliutil.Printable(key) == key && !hasDotSegment
}
