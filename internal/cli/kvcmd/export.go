package kvcmd

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
	"github.com/holdfast-db/holdfast/internal/cli/consistency"
	"github.com/holdfast-db/holdfast/internal/cli/display"
	"github.com/holdfast-db/holdfast/internal/cli/guard"
	"github.com/holdfast-db/holdfast/internal/cli/keyfile"
	"github.com/holdfast-db/holdfast/internal/cli/kvexport"
	"github.com/holdfast-db/holdfast/internal/cli/origin"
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
device or named pipe is written directly. Replacing a file causes a warning, or
needs --force in strict mode, in each of these cases:

  - The file is an export of another cluster.
  - The file has keys outside PREFIX.
  - The file has more than twice as many keys as the new export.
  - The file is newer than the keys at the node, and --rev is not set.
  - The file is complete, and the new export is partial.

The export fails if the token cannot read all of the keys. With --partial, it
contains only the keys that the token can read, and is marked as partial.`,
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
			prefix := strings.Join(args, "")
			if err := guard.CheckEmptyPrefix(cmd, false); err != nil {
				return err
			}
			if err := cliutil.CheckReplaceable(output); err != nil {
				return err
			}
			previous := output
			if cliutil.ReplacesContents(output) && cliutil.IsSnapshot(cliutil.FileHead(output)) {
				previous = "" // It is not an earlier export, and WriteOutput guards it.
			}
			if err := checkReplacedExport(cmd, previous, prefix); err != nil {
				return err
			}
			if err := guard.CheckMissingSlash(cmd, c, prefix, "all"); err != nil {
				return err
			}
			incomplete, err := omitsKeys(cmd, c, reads, prefix)
			if err != nil {
				return err
			}
			incomplete = incomplete || guard.WarnOfMirrorGaps(cmd, guard.FindMirrorGaps(cmd.Context(), conn, c, prefix, ""), prefix)
			mode := exportedMode(cmd, conn, c)
			mark := markOf(cmd, c, prefix, mode)
			p := cliutil.NewProgress(cmd.ErrOrStderr())
			if !toFile && cliutil.IsTerminal(cmd.OutOrStdout()) {
				p = cliutil.NewProgress(io.Discard) // the records on the terminal show the progress
			}
			var (
				seen cliutil.ProgressState
				meta client.Meta
				sum  = sha256.New()
			)
			write := func(w io.Writer) error {
				unwritten := mark
				failed := writePairs(io.MultiWriter(w, sum), format == "ndjson", func(each func(kvexport.Record) error) error {
					meta, err = c.Export(cmd.Context(), prefix, func(pair client.Pair) error {
						if err := each(kvexport.Record{Pair: pair, Partial: incomplete, Mode: mode, Origin: unwritten}); err != nil {
							return err
						}
						unwritten = nil
						seen.Records++
						seen.Bytes += uint64(len(pair.Key) + len(pair.Value))
						p.Show(seen)
						return nil
					}, opts...)
					if id := meta.ClusterID(); err == nil && mark != nil && id != "" && id != mark.Cluster {
						err = problem.New("list the nodes of only one cluster in --http-addr", "nodes of both cluster %s and cluster %s have responded", command.ShortID(mark.Cluster), command.ShortID(id))
					}
					if err == nil {
						err = checkExportOrigin(cmd, c, previous, origin.Record{Cluster: meta.ClusterID(), Prefix: strings.TrimLeft(prefix, "/"), Partial: incomplete})
					}
					if err != nil {
						return err
					}
					return checkExportSize(cmd, previous, seen.Records)
				})
				if failed != nil {
					return failed
				}
				return checkNewerExport(cmd, output, string(sum.Sum(nil)), meta)
			}
			messages, err := cliutil.WriteOutput(cmd, cmp.Or(output, "-"), write)
			p.Clear()
			if err != nil {
				return err
			}
			reads.Report(cmd.ErrOrStderr(), meta)
			if partial { // otherwise the node rejects an incomplete export
				consistency.WarnIfTokenMissing(cmd, conn, c, prefix)
			}
			if !cmd.Flags().Changed("rev") { // only current locks can be listed
				warnOfLocks(cmd, c, prefix, true, "an import leaves such a key out if it is marked as ephemeral, and otherwise writes it without its lock")
			}
			origin.Recorder(cmd, conn, c, cmp.Or(output, "-"))(origin.Record{
				Cluster: meta.ClusterID(), Prefix: strings.TrimLeft(prefix, "/"), Revision: meta.Index, Partial: incomplete, Digest: origin.DigestOfSum(sum.Sum(nil)),
			})
			if seen.Records == 0 {
				guard.WarnOfEmptySource(cmd, prefix)
			}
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
	cmd.Flags().BoolVar(&partial, "partial", false, "export only the keys that the token may read, instead of failing")
	cmd.Flags().Bool("yes", false, "do not ask before replacing a file that has keys with one that has none")
	cmd.Flags().Bool("force", false, "replace the --output file even if it may hold keys that the new export lacks")
	cmd.Flags().Bool("all", false, "confirm an empty PREFIX, or one such as app that matches both app/ and apple/")
	return cmd
}

// writePairs writes the pairs that records produces, as a JSON array or, if lines is set, as one
// object per line. The array is closed only if records succeeds.
func writePairs(w io.Writer, lines bool, records func(each func(kvexport.Record) error) error) error {
	before, between, after := "[\n\t", ",\n\t", "\n]\n"
	if lines {
		before, between, after = "", "\n", "\n"
	}
	n := 0
	write := func(p kvexport.Record) error {
		b, err := json.Marshal(p)
		if err != nil {
			return err
		}
		lead := between
		if n == 0 {
			lead = before
		}
		n++
		if _, err := io.WriteString(w, lead); err != nil {
			return err
		}
		_, err = w.Write(b)
		return err
	}
	var held *kvexport.Record // A record is written once it is known whether another follows.
	marks := lines && cliutil.Strict()
	err := records(func(p kvexport.Record) (err error) {
		if !marks {
			return write(p)
		}
		if held != nil {
			held.More = true
			err = write(*held)
		}
		held = &p
		return err
	})
	if err == nil && held != nil {
		err = write(*held)
	}
	switch {
	case err != nil:
		return err
	case n == 0 && lines:
		return nil
	case n == 0:
		after = "[]\n"
	}
	_, err = io.WriteString(w, after)
	return err
}

// markOf returns kvexport.Record.Origin, which is nil if any part of it cannot be read.
func markOf(cmd *cobra.Command, c *client.Client, prefix string, mode command.ACLMode) *kvexport.OriginMark {
	if !cliutil.Strict() {
		return nil
	}
	ctx, cancel := context.WithTimeout(cmd.Context(), cliutil.LookupTimeout)
	defer cancel()
	_, meta, err := c.Keys(ctx, prefix, "", client.Stale(), client.Held(), client.Limit(1))
	mark := kvexport.OriginMark{Cluster: meta.ClusterID(), Prefix: strings.TrimLeft(prefix, "/")}
	if err == nil && mode.Enforces() {
		mark.Root, err = guard.TokenRoot(ctx, c)
	}
	if err != nil || mark.Cluster == "" {
		return nil
	}
	return &mark
}

// exportedMode returns kvexport.Record.Mode. It is empty outside strict mode, where scripts rely on Consul's format.
func exportedMode(cmd *cobra.Command, conn cliutil.Conn, c *client.Client) command.ACLMode {
	if !cliutil.Strict() {
		return ""
	}
	mode := origin.SourceMode(cmd, conn, c, "")
	if !mode.Enforces() {
		return ""
	}
	return mode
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

// checkReplacedExport requires --force to replace a file that has keys outside the exported prefix.
func checkReplacedExport(cmd *cobra.Command, path, prefix string) error {
	if prefix = strings.TrimLeft(prefix, "/"); prefix == "" {
		return nil
	}
	if key, found := keyfile.FindKeyInFile(path, func(key string) bool { return !strings.HasPrefix(key, prefix) }); found {
		return cliutil.Guard(cmd, "force", fmt.Sprintf("the previous %s has keys outside %q, such as %q", path, prefix, key), "check the prefix and the file name")
	}
	return nil
}

// checkExportSize is called before an export with the given number of keys is saved to path. It objects
// if that drops most or all keys of the previous file, which may be their last copy.
func checkExportSize(cmd *cobra.Command, path string, keys uint64) error {
	var before uint64
	keyfile.FindKeyInFile(path, func(string) bool { before++; return false })
	if keys > 0 || before == 0 {
		return guard.CheckFewerKeys(cmd, path, before, keys)
	}
	return cliutil.Guard(cmd, "yes", fmt.Sprintf("there are no keys to save, but the previous %s has keys", path), "check the address and the prefix")
}

// checkExportOrigin requires --force to replace an export of another cluster or root, or a complete export with a partial one.
func checkExportOrigin(cmd *cobra.Command, c *client.Client, path string, next origin.Record) error {
	if !keyfile.HasKeys(path) {
		return nil
	}
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }()
	var hazard string
	switch previous := origin.OfExport(f); {
	case next.Partial && !previous.Partial:
		hazard = fmt.Sprintf("this export omits some keys, but the previous %s is not marked as partial", path)
	case previous.Cluster == next.Cluster:
		return previous.CheckReplacedRoot(cmd, c, path, next.Prefix)
	case previous.Cluster == "":
		hazard = fmt.Sprintf("the previous %s does not record its origin, so it may be an export of another cluster", path)
	case next.Cluster == "":
		hazard = fmt.Sprintf("the previous %s is an export of cluster %s, and this node is too old to name its cluster", path, previous.Cluster)
	default:
		hazard = fmt.Sprintf("the previous %s is an export of cluster %s, but this is cluster %s", path, previous.Cluster, next.Cluster)
	}
	return cliutil.Guard(cmd, "force", hazard, "check the address, the token and the file name")
}

// checkNewerExport requires --force if an export, which has the given cliutil.SumOfFile, replaces a different one that may be newer.
func checkNewerExport(cmd *cobra.Command, path, sum string, meta client.Meta) error {
	info, err := os.Stat(path)
	if err != nil || !keyfile.HasKeys(path) || cmd.Flags().Changed("rev") {
		return nil
	}
	if old, _ := cliutil.SumOfFile(path); old == sum {
		return nil
	}
	if previous := origin.At(path); previous.Revision != 0 && previous.Cluster == meta.ClusterID() {
		return guard.CheckOlderData(cmd, path, previous.Revision, max(meta.Index, meta.Applied))
	}
	// A copied file records no revision, so only its time can tell.
	fresh := meta.FreshAsOf
	if meta.StalenessKnown {
		fresh = time.Now().Add(-meta.Staleness)
	}
	if meta.Node == "" || meta.StalenessKnown && meta.Staleness <= client.StalenessLimit || info.ModTime().Before(fresh) {
		return nil
	}
	return cliutil.Guard(cmd, "force", fmt.Sprintf("the previous %s may be newer than the keys at node %s (%s)", path, meta.Node, display.Age(meta)), guard.OlderDataAdvice)
}
