package kvcmd

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/consistency"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/display"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/review"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/undohint"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/delivery/keydir"
	"github.com/holdfast-db/holdfast/feature/delivery/keyfile"
	"github.com/holdfast-db/holdfast/feature/delivery/kvexport"
	"github.com/holdfast-db/holdfast/feature/delivery/origin"
	"github.com/holdfast-db/holdfast/internal/util/problem"
	"github.com/holdfast-db/holdfast/internal/util/units"
)

// importReport is the JSON output of kv import and kv export.
type importReport struct {
	Records uint64
	Bytes   uint64
	Index   uint64
	Retries int
	Seconds float64
}

func newKVImport() *cobra.Command {
	var (
		conn       cliutil.Conn
		waits      consistency.WaitFlags
		prefix     string
		filter     keydir.Filter
		allowEmpty bool
		timeout    time.Duration
		batch      cliutil.ByteSize = client.DefaultBatchBytes
	)
	cmd := &cobra.Command{
		Use:   "import [FILE | DIR]",
		Short: "Import keys from a JSON export or a directory",
		Long: `Import keys from FILE, or from standard input if FILE is "-" or omitted. The
input is a JSON array, as written by "holdfast kv export" or "consul kv export",
or one JSON object per line:

  {"key":"a/b","flags":0,"value":"aGVsbG8="}

The value is base64, or null for an empty value. A record with no value and an
unknown field is an error, because the field may be a misspelling. The whole
input is checked before the first write, so a pipe is first copied to $TMPDIR.

If the leader or the connection is lost, unacknowledged records are retried
until --timeout passes without progress. A retry leaves out a record if history
shows that it was written, and that another client has changed its key since.
Running the command again is a new import, which writes all records.

A record that is marked as ephemeral is left out, because its key ends with a
session.

Each file under DIR becomes a key under --prefix, as with "holdfast kv sync". The
directory may have any size, but its keys are written in several revisions.

--prefix is added in front of each full key. To replace a prefix instead, use
"holdfast copy send OLD/ --file FILE --to here/NEW/".`,
		Example: `  holdfast kv import app.json
  consul kv export app/ | holdfast kv import
  holdfast kv import --prefix images/ ./images`,
		Args: cliutil.Args(0, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if timeout <= 0 {
				return problem.New("use a duration such as 60s", "--timeout %v is not a positive duration", timeout)
			}
			if batch < 1 {
				return problem.New("use a size such as 4MiB", "--batch must be positive, not %v", batch)
			}
			opts, err := waits.Options(cmd)
			if err != nil {
				return err
			}
			if prefix != "" && !strings.HasSuffix(prefix, "/") {
				fmt.Fprintf(cmd.ErrOrStderr(), "note: --prefix does not end with a slash, so a key such as app/a becomes %q\n", prefix+"app/a")
			}

			path := cmp.Or(strings.TrimPrefix(strings.Join(args, ""), "@"), "-")
			c, err := conn.Open()
			if err != nil {
				return err
			}
			secrets := review.Secrets{Client: c}
			in, err := openImport(cmd, path, prefix, filter, &secrets)
			if err != nil {
				return err
			}
			defer func() { _ = in.Close() }()

			check := newImportCheck(cmd, c, in.File(), prefix, opts)
			plan, err := check.plan(timeout)
			if err != nil {
				refused := problem.New(remedyOf(err), "nothing was imported: %w", err)
				if _, malformed := errors.AsType[*kvexport.FormatError](err); malformed {
					return keyfile.WrongFile(refused, path, cliutil.FileHead(origin.PathOf(in.File())), keyfile.Export)
				}
				return refused
			}
			if check.isEmpty() && !allowEmpty { // A mistyped prefix, or a command that has failed, leaves the same input.
				return problem.New("check where it comes from, or add --allow-empty", "nothing was imported, because the input has no records")
			}
			plan.Merge(secrets.Effects(cmd.Context(), prefix))
			ctx, err := review.Confirm(cmd, plan, "")
			if err != nil {
				return err
			}
			if isDryRun(cmd) {
				return reportDryRun(cmd, conn, plan)
			}

			// Without a plan, the node checks TTLs and locks while it writes.
			allowed := review.Allowed(cmd)
			reviewed := plan.Unchecked == "" || (allowed.Has(command.EffectLifetime) && allowed.Has(command.EffectBreakLock))

			counted := &countingReader{r: in}
			p := cliutil.NewProgress(cmd.ErrOrStderr())
			var last client.ImportResult
			state := func(waiting string) cliutil.ProgressState {
				return cliutil.ProgressState{Records: last.Records, Bytes: last.Bytes, Done: counted.n.Load(), Total: in.Size, Waiting: waiting}
			}
			p.Show(state(""))

			warned := false
			var undo undohint.Hint
			if !conn.JSON {
				undo.Start(cmd.Context(), c, prefix)
			}
			done, err := c.Import(ctx, undo.Watch(prefix, kvexport.ParsePairs(counted)), client.ImportOptions{
				Prefix:     prefix,
				KeepTTLs:   !reviewed,
				BatchBytes: int(batch),
				WaitFor:    opts,
				Patience:   timeout,
				Progress:   func(r client.ImportResult) { last = r; p.Show(state("")) },
				Retrying: func(err error, _ time.Duration) {
					if errors.Is(err, command.ErrNotJournaled) && !warned {
						warned = true
						p.Clear()
						cliutil.Warner(cmd)(fmt.Sprintf("retrying until --timeout has passed: %v", err))
					}
					p.Show(state(err.Error()))
				},
			})
			p.Clear()

			if done.Ephemeral > 0 {
				fmt.Fprintln(cmd.ErrOrStderr(), "note:", display.Ephemeral(done.Ephemeral))
			}
			if consistency.Failed(err) && !errors.Is(err, kvexport.ErrTruncated) { // which is an effect
				return stoppedImport(err, done)
			}

			undo.Print(cmd, c, undo.Extent.Shared, done.Index)
			if check.source.Partial {
				fmt.Fprintln(cmd.ErrOrStderr(), "note: the export is marked as partial, so its source has keys that were not imported")
			}
			if err := waits.Check(done.Awaited, done.Index); err != nil && done.Records > 0 {
				return err
			}

			report := importReport{
				Records: done.Records - done.Ephemeral,
				Bytes:   done.Bytes,
				Index:   done.Index,
				Retries: done.Retries,
				Seconds: p.Elapsed().Seconds(),
			}
			retries := ""
			if done.Retries > 0 {
				retries = ", with " + units.Plural(done.Retries, "retry")
			}
			return conn.Line(cmd, report, "imported %s (%s) in %s (%s/s), up to index %d%s",
				units.Plural(report.Records, "record"), units.Bytes(done.Bytes), units.Span(p.Elapsed()),
				units.Bytes(uint64(float64(done.Bytes)/max(report.Seconds, 0.001))), done.Index, retries)
		},
	}

	conn.Add(cmd)
	conn.AddReason(cmd)
	waits.Add(cmd)
	cmd.Flags().StringVar(&prefix, "prefix", "", "prefix to add to every key")
	cmd.Flags().BoolVar(&allowEmpty, "allow-empty", false, "accept an input that has no records")
	cliutil.AddFilterFlags(cmd, &filter)
	cmd.Flags().Bool("dry-run", false, cliutil.DryRunHelp)
	review.AddFlags(cmd)
	cmd.Flags().DurationVar(&timeout, "timeout", client.DefaultImportPatience, "maximum time to retry without progress")
	cmd.Flags().Var(&batch, "batch", "approximate maximum size of each request")
	return cmd
}

// stoppedImport returns an error that says where an import stopped, which records are imported, and
// how to continue.
func stoppedImport(err error, done client.ImportResult) error {
	there := "nothing was imported"
	if done.Records > 0 {
		there = fmt.Sprintf("imported %s before that", units.Plural(done.Records, "record"))
	}
	if at, ok := errors.AsType[*client.ImportError](err); ok && at.Unsure > 0 { // sent but not acknowledged
		there = fmt.Sprintf("%s records were imported, and up to %s more may have been", units.Count(done.Records), units.Count(at.Unsure))
		if errors.Is(err, command.ErrNotJournaled) { // The node stops at the first such write, which may be only part of a batch.
			more := "1 more is"
			if at.Unsure > 1 {
				more = fmt.Sprintf("some or all of the next %s are", units.Count(at.Unsure))
			}
			there = fmt.Sprintf("imported %s, and %s committed and visible to clients", units.Plural(done.Records, "record"), more)
		}
	}
	return problem.New(there+"; "+remedyOf(err), "the import stopped at %w", err)
}

func remedyOf(err error) string {
	if errors.Is(err, command.ErrKeyExists) {
		return "correct or remove its record, or add --allow break-lock,lifetime, and import the file again"
	}
	if remedy := cliutil.Remedy(err); remedy != "" {
		return remedy + ", and import the file again"
	}
	if _, ok := errors.AsType[*kvexport.FormatError](err); ok {
		return "correct it, and import the file again"
	}
	return "import the file again"
}

// countingReader counts the bytes that are read through it.
type countingReader struct {
	r io.Reader
	n atomic.Int64
}

func (c *countingReader) Read(b []byte) (int, error) {
	n, err := c.r.Read(b)
	c.n.Add(int64(n))
	return n, err
}
