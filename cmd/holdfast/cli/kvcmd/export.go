package kvcmd

import (
	"cmp"
	"context"
	"errors"
	"io"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/consistency"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/review"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/delivery/keyfile"
	"github.com/holdfast-db/holdfast/feature/delivery/kvexport"
	"github.com/holdfast-db/holdfast/feature/delivery/origin"
	"github.com/holdfast-db/holdfast/internal/util/problem"
	"github.com/holdfast-db/holdfast/internal/util/units"
)

func newKVExport() *cobra.Command {
	var (
		conn    cliutil.Conn
		reads   consistency.ReadFlags
		output  string
		format  string
		partial bool
	)
	cmd := &cobra.Command{
		Use:   "export [PREFIX]",
		Short: "Export keys as JSON",
		Long: `Export the keys that start with PREFIX, or all keys, as of a single revision.
The default format is a JSON array, as written by "consul kv export". --format
ndjson writes one JSON object per line. "holdfast kv import" reads both.

The --output file is created or replaced only when the export is complete. A
device or named pipe is written directly. If the previous file has data that
the new export lacks, it is kept as FILE.previous-TIME.

The export fails if there are no keys, if the token cannot read all of them, or
if a mirror has not copied them all yet. With --partial, it contains only the
keys that can be read, and is marked as partial.`,
		Example: `  holdfast kv export app/ -o app.json
  holdfast kv export app/ --rev 1200 --format ndjson`,
		Args: cliutil.Args(0, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if format != "json" && format != "ndjson" {
				return problem.New("use json or ndjson", "unknown --format %q", format)
			}

			c, opts, err := reads.Open(cmd, &conn)
			if err != nil {
				return err
			}
			if partial {
				opts = append(opts, client.Partial())
			}

			toFile := output != "" && output != "-"
			if conn.JSON && !toFile {
				return problem.New("remove --json, or specify a file with --output", "the --json summary and the export cannot both go to standard output")
			}
			prefix, err := optionalPrefix(cmd, args)
			if err != nil {
				return err
			}

			incomplete, err := omitsKeys(cmd, c, reads, prefix)
			if err != nil {
				return err
			}
			gaps := consistency.FindMirrorGaps(cmd.Context(), conn, c, prefix)
			if gaps != nil && gaps.Unfinished && !partial {
				return problem.New("wait until it is in sync, read from the mirror's source, or add --partial",
					"a mirror has not copied all keys under %q", prefix)
			}
			incomplete = incomplete || consistency.WarnOfMirrorGaps(cmd, gaps, prefix)
			completeOrigin := origin.Reader(cmd.Context(), c, conn.Authenticates(), cmp.Or(output, "-"))
			source := completeOrigin(origin.Record{Cluster: clusterOf(cmd, c, prefix), Prefix: strings.TrimLeft(prefix, "/")})
			mode, mark := marksOf(source)

			p := cliutil.NewProgress(cmd.ErrOrStderr())
			if !toFile && cliutil.IsTerminal(cmd.OutOrStdout()) {
				p = cliutil.NewProgress(io.Discard) // the records on the terminal show the progress
			}
			var (
				seen cliutil.ProgressState
				meta client.Meta
			)

			write := func(w io.Writer) error {
				var contents kvexport.Contents
				unwritten := mark
				return kvexport.Write(w, format == "ndjson", func(each func(kvexport.Record) error) error {
					meta, err = c.Export(cmd.Context(), prefix, func(pair client.Pair) error {
						if err := each(kvexport.Record{Pair: pair, Partial: incomplete, Mode: mode, Origin: unwritten}); err != nil {
							return err
						}
						unwritten = nil
						contents.Add(pair)
						seen.Records++
						seen.Bytes += uint64(len(pair.Key) + len(pair.Value))
						p.Show(seen)
						return nil
					}, opts...)
					if id := meta.ClusterID(); err == nil && mark != nil && id != "" && id != mark.Cluster {
						err = problem.New("list the nodes of only one cluster in --http-addr",
							"nodes of both cluster %s and cluster %s have responded", command.ShortID(mark.Cluster), command.ShortID(id))
					}
					if err == nil && seen.Records == 0 && !cliutil.AllSet(cmd, "allow-empty") {
						err = cliutil.EmptySource(prefix)
					}
					if err != nil {
						return err
					}

					p.Clear()
					next := command.BulkSource{Cluster: meta.ClusterID(), Prefix: source.Prefix, Root: source.Root, Partial: incomplete}
					if !cmd.Flags().Changed("rev") {
						next.Revision = max(meta.Index, meta.Applied)
					}
					return cliutil.KeepPrevious(cmd, output, func(f *os.File) string {
						return kvexport.WhyKeep(f, *origin.OfExport(f).Source(), next, contents)
					})
				})
			}

			messages, err := cliutil.WriteOutput(cmd, cmp.Or(output, "-"), write)
			p.Clear()
			if err != nil {
				return err
			}

			reads.Report(cmd.ErrOrStderr(), meta)
			origin.Write(cliutil.DataOutput(cmd), cmp.Or(output, "-"), func() origin.Record {
				return completeOrigin(origin.Record{Cluster: meta.ClusterID(), Prefix: source.Prefix, Revision: meta.Index, Partial: incomplete})
			})

			if !toFile {
				return nil
			}
			report := importReport{Records: seen.Records, Bytes: seen.Bytes, Index: meta.Index, Seconds: p.Elapsed().Seconds()}
			return conn.LineTo(messages, report, "exported %s (%s) at index %d to %s in %s",
				units.Plural(seen.Records, "record"), units.Bytes(seen.Bytes), meta.Index, output, units.Span(p.Elapsed()))
		},
	}

	conn.Add(cmd)
	reads.Add(cmd)
	reads.AddRev(cmd)
	reads.AddHeld(cmd)
	cmd.Flags().StringVarP(&output, "output", "o", "", "file to write (default: standard output)")
	cmd.Flags().StringVar(&format, "format", "json", "output format: json or ndjson")
	cmd.Flags().BoolVar(&partial, "partial", false, "export only the keys that can be read, instead of failing")
	cmd.Flags().Bool("all", false, allKeysHelp)
	cmd.Flags().Bool("allow-empty", false, "write an empty export if there are no keys, instead of failing")
	review.IgnoreAllow(cmd)
	return cmd
}

// clusterOf returns the ID of the cluster that holds prefix, or "" if it cannot be read.
func clusterOf(cmd *cobra.Command, c *client.Client, prefix string) string {
	ctx, cancel := context.WithTimeout(cmd.Context(), cliutil.LookupTimeout)
	defer cancel()
	if _, meta, err := c.Keys(ctx, prefix, "", client.Stale(), client.Held(), client.Limit(1)); err == nil {
		return meta.ClusterID()
	}
	return ""
}

// marksOf returns kvexport.Record.Mode, which is empty unless ACLs protect the keys, and kvexport.Record.Origin,
// which is nil if any part of it is unknown.
func marksOf(o origin.Record) (mode command.ACLMode, _ *kvexport.OriginMark) {
	if o.Mode.Enforces() {
		mode = o.Mode
	}
	if o.Cluster == "" || (mode != "" && o.Root == "") {
		return mode, nil
	}
	return mode, &kvexport.OriginMark{Cluster: o.Cluster, Prefix: o.Prefix, Root: o.Root}
}

// omitsKeys reports whether an export of prefix succeeds only because of --partial or --held.
func omitsKeys(cmd *cobra.Command, c *client.Client, reads consistency.ReadFlags, prefix string) (bool, error) {
	if !reads.Held && !cliutil.AllSet(cmd, "partial") {
		return false, nil
	}
	reads.Held = false
	opts, err := reads.Options(cmd)
	if err == nil {
		_, err = c.Export(cmd.Context(), prefix, func(client.Pair) error { return keyfile.ErrEnough }, opts...)
	}
	if omits := errors.Is(err, command.ErrForbidden) || errors.Is(err, command.ErrOutsideSubset); omits || errors.Is(err, keyfile.ErrEnough) {
		return omits, nil
	}
	return false, err
}
