package restorecmd

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/raft"
	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/consistency"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/review"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/backup/journal"
	"github.com/holdfast-db/holdfast/feature/delivery/keyfile"
	"github.com/holdfast-db/holdfast/internal/acl"
	"github.com/holdfast-db/holdfast/internal/util/problem"
	"github.com/holdfast-db/holdfast/internal/util/units"
	"github.com/holdfast-db/holdfast/store"
	"github.com/holdfast-db/holdfast/store/snapfile"
)

// NewSnapshotCommand returns the command "holdfast snapshot".
func NewSnapshotCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "snapshot",
		Short: "Save, restore and inspect snapshot files",
		Long: `A snapshot file contains all keys, sessions and settings of a cluster at one
revision. It does not contain history, members or lock-delays.`,
	}
	return cliutil.Group(cmd, newSnapshotSave(), newSnapshotRestore(), newSnapshotInspect())
}

// snapshotReport describes a snapshot file in JSON output.
type snapshotReport struct {
	File string
	snapfile.Info
	Meta raft.SnapshotMeta
	Size uint64 // file size in bytes
}

func newSnapshotSave() *cobra.Command {
	var stale bool
	cmd := &cobra.Command{
		Use:   "save FILE",
		Short: "Save a snapshot of the cluster to a file",
		Long: `Save a snapshot of the cluster to FILE, and verify it. The cluster keeps serving
reads and writes. The file is created or replaced only when the snapshot is
complete. If the previous file has data that the new one lacks, it is kept as
FILE.previous-TIME. If FILE is "-", the snapshot goes to standard output and
messages go to standard error.

Exit status: 0 if the snapshot was saved, otherwise 1 or 2.`,
		Example: `  holdfast snapshot save backup.snap`,
		Args:    cliutil.Args(1, 1),
	}

	cmd.Flags().BoolVar(&stale, "stale", false, "save the node's local replica, however stale it is; works without a leader")
	review.IgnoreAllow(cmd)

	return cliutil.WithClient(cmd, func(conn *cliutil.Conn, c *client.Client, args []string) error {
		var opts []client.ReadOption
		if stale {
			opts = append(opts, client.Stale())
		}

		r := snapshotReport{File: args[0]}
		p := &progressReader{w: cmd.ErrOrStderr(), begin: time.Now()}
		previous, statErr := os.Stat(r.File)
		replaced := ""
		if r.File != "-" && statErr == nil && previous.Mode().IsRegular() && previous.Size() > 0 {
			replaced = ", replacing the previous file"
		}

		messages, err := cliutil.WriteOutput(cmd, r.File, func(w io.Writer) error {
			snapshotFile, meta, err := c.Snapshot(cmd.Context(), opts...)
			if err != nil {
				return err
			}
			defer func() { _ = snapshotFile.Close() }()
			p.r = io.TeeReader(snapshotFile, w)
			r.Info, r.Meta, err = snapfile.Check(p, "")
			r.Size = p.bytes
			if err != nil {
				return err
			}

			p.clear()
			consistency.WarnOfPartialMirror(cmd, *conn, c, "", meta)
			if stale && !meta.KnownLeader {
				warnOfNewerReplica(cmd, c, meta.Site, r.Revision)
			}
			return keepPrevious(cmd, r.File, r.Info, false)
		})
		p.clear()
		if errors.Is(err, command.ErrSnapshotFile) {
			return problem.New("run the command again", "the node sent an incomplete or invalid snapshot: %w", err)
		}
		if err != nil {
			return err
		}

		return conn.LineTo(messages, r, "saved %s and %s at index %d to %s (%s)%s",
			units.Plural(r.Keys, "key"), units.Plural(r.Sessions, "session"), r.Revision, r.File, units.Bytes(r.Size), replaced)
	})
}

// warnOfNewerReplica names the member with the most writes after revision. The plan of a promotion finds that without a
// leader, and changes nothing.
func warnOfNewerReplica(cmd *cobra.Command, c *client.Client, site string, revision uint64) {
	ctx, cancel := context.WithTimeout(cmd.Context(), 2*cliutil.LookupTimeout)
	defer cancel()
	if plan, _, err := c.PromoteSite(ctx, site, "", true); err != nil {
		cliutil.Warner(cmd)("this node has no leader, and other members may have later writes; compare their revisions with holdfast status before you rebuild from this file")
	} else if plan.Revision > revision {
		cliutil.Warnf(cmd, "this file ends at revision %d, but %s has revision %d; save a snapshot there before you rebuild",
			revision, plan.Source, plan.Revision)
	}
}

// progressReader shows the number of bytes read from r, if w is a terminal. Unlike
// cliutil.Progress it shows no record count, which is only known at the end of a snapshot.
type progressReader struct {
	r            io.Reader
	w            io.Writer
	bytes        uint64
	begin, shown time.Time
}

func (p *progressReader) Read(b []byte) (int, error) {
	n, err := p.r.Read(b)
	p.bytes += uint64(n)
	if time.Since(p.shown) >= 100*time.Millisecond {
		p.shown = time.Now()
		p.draw(snapshotProgress(p.bytes, time.Since(p.begin)))
	}
	return n, err
}

func (p *progressReader) clear() { p.draw("") }

func (p *progressReader) draw(line string) {
	if cliutil.IsTerminal(p.w) {
		cliutil.DrawStatusLine(p.w, line)
	}
}

// snapshotProgress formats the progress line of snapshot save.
func snapshotProgress(bytes uint64, elapsed time.Duration) string {
	line := units.Bytes(bytes)
	if s := elapsed.Seconds(); s >= 0.5 {
		line += "  " + units.Bytes(uint64(float64(bytes)/s)) + "/s"
	}
	return line
}

func newSnapshotRestore() *cobra.Command {
	var flags undoFlags
	conn := &flags.conn
	cmd := &cobra.Command{
		Use:   "restore FILE",
		Short: "Replace the contents of a cluster with a snapshot file",
		Long: `Replace all keys, ACL tokens, policies, roles and settings of a cluster with
those of a snapshot file, on all nodes in one step. The cluster's history is
discarded, so the restore can only be undone from a backup or journal.

The command lists the changes and asks for confirmation. A script needs --yes.

Keys that are not in the file are deleted. A file that holds only one prefix is
rejected if the cluster has other keys. To restore only one prefix, use
"holdfast restore --from FILE --prefix PREFIX".

The file is verified first, and nothing changes if anything fails. Sessions and
the keys that they hold stay as they are; all other keys are unlocked. Keys keep
their indexes, and the cluster's index continues above both. FILE may be - for
standard input.

Exit status: 0 if it is restored, 1 if it was rejected, 2 if no node could do it
or the outcome is unknown. The status is also 1 if the file is restored except
for locked keys that have another value in it.`,
		Example: `  holdfast snapshot restore backup.snap --dry-run
  holdfast snapshot restore backup.snap`,
		Args: cliutil.Args(1, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			r, f, err := openSnapshotFile(cmd, args[0])
			if err != nil {
				return err
			}
			defer func() { _ = f.Close() }()

			c, err := conn.Open()
			if err != nil {
				return err
			}

			source := snapshotFile{r.Info, io.NewSectionReader(f, 0, int64(r.Size))}
			flags.files.Location = args[0]
			var journals fileJournals
			observe := func(c *command.Change) error {
				journals.observe(c)
				return nil
			}
			if _, err := snapfile.Replay(bufio.NewReader(io.NewSectionReader(f, 0, int64(r.Size))), observe); err != nil {
				return err
			}
			if err := flags.findRequiredJournals(cmd, r.Info, journals); err != nil {
				return err
			}

			if err := checkSource(cmd, c, source, ""); err != nil {
				return err
			}
			if err := flags.confirmRestore(cmd, c, source, !flags.yes); err != nil || flags.dryRun {
				return err
			}

			began := time.Now()
			meta, err := flags.restoreAll(cmd, c, io.NewSectionReader(f, 0, int64(r.Size)), &r.Info)
			if err != nil {
				return err
			}
			took := time.Since(began)
			return conn.Line(cmd, struct {
				snapshotReport
				Index   uint64 // the cluster's index after the restore
				Seconds float64
			}{r, meta.Index, took.Seconds()}, "restored %s from index %d; the cluster is now at index %d (took %s)",
				units.Plural(r.Keys-r.EphemeralKeys, "key"), r.Revision, meta.Index, units.Span(took))
		},
	}

	conn.Add(cmd)
	cmd.Flags().BoolVar(&flags.dryRun, "dry-run", false, "list every change without applying it")
	cmd.Flags().BoolVar(&flags.yes, "yes", false, cliutil.YesHelp)
	review.AddFlags(cmd)
	adviseOnFlag(cmd, "prefix", "this command replaces all keys; to restore one prefix, use holdfast restore --from FILE --prefix PREFIX")
	return cmd
}

func newSnapshotInspect() *cobra.Command {
	var asJSON bool
	cmd := &cobra.Command{
		Use:   "inspect FILE",
		Short: "Verify a snapshot file and summarise its contents",
		Long: `Verify a whole snapshot file and summarise its contents. No cluster is needed.

Exit status: 0 if the file can be restored, 1 if it is invalid, 2 if it could
not be read.`,
		Example: `  holdfast snapshot inspect backup.snap`,
		Args: func(cmd *cobra.Command, args []string) error {
			return cliutil.WithStatus(cliutil.ExitUncheckable, cliutil.Args(1, 1)(cmd, args))
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			r, f, err := openSnapshotFile(cmd, args[0])
			if errors.Is(err, command.ErrSnapshotFile) {
				return err
			}
			if err != nil {
				return cliutil.WithStatus(cliutil.ExitUncheckable, err)
			}
			defer func() { _ = f.Close() }()

			counts, err := countSettings(io.NewSectionReader(f, 0, int64(r.Size)))
			if err != nil {
				return cliutil.WithStatus(cliutil.ExitUncheckable, err)
			}

			if asJSON {
				return cliutil.WithStatus(cliutil.ExitUncheckable, cliutil.WriteJSON(cmd.OutOrStdout(), struct {
					snapshotReport
					settingCounts
				}{r, counts}))
			}

			index := fmt.Sprint(r.Revision)
			if r.Meta.Index > 0 { // a file that was built from a backup has no Raft position
				index += fmt.Sprintf(" (Raft index %d, term %d)", r.Meta.Index, r.Meta.Term)
			}
			keys := fmt.Sprintf("%s (%s)", units.Count(r.Keys), units.Bytes(r.Bytes))
			if !r.Covers("") {
				keys += fmt.Sprintf(", only those with the prefix %q", r.Prefix)
			}
			return cliutil.WithStatus(cliutil.ExitUncheckable, cliutil.Table(cmd.OutOrStdout(), [][]string{
				{"File", fmt.Sprintf("%s (%s)", r.File, units.Bytes(r.Size))},
				{"Cluster", r.Cluster},
				{"Datacenter", r.Datacenter},
				{"Index", index},
				{"As of", r.Wall.Local().Format(time.RFC3339)},
				{"Keys", keys},
				{"Sessions", units.Count(r.Sessions)},
				{"Tokens", units.Count(counts.Tokens)},
				{"Policies", units.Count(counts.Policies)},
				{"Roles", units.Count(counts.Roles)},
				{"Settings", units.Count(counts.OtherSettings)},
			}))
		},
	}

	cmd.Flags().BoolVar(&asJSON, "json", false, "print JSON")
	cmd.SetFlagErrorFunc(func(cmd *cobra.Command, err error) error {
		return cliutil.WithStatus(cliutil.ExitUncheckable, cliutil.ExplainFlag(cmd, err))
	})
	return cmd
}

// settingCounts breaks down snapfile.Info.Settings. It omits the internal records of the ACL
// system, such as its indexes.
type settingCounts struct {
	Tokens, Policies, Roles, OtherSettings uint64
}

// countSettings counts the settings in a snapshot file by their kind.
func countSettings(snapshotFile io.Reader) (n settingCounts, err error) {
	_, err = snapfile.Replay(bufio.NewReaderSize(snapshotFile, 64<<10), func(c *command.Change) error {
		name, ok := strings.CutPrefix(c.Record.Key, store.SpaceSettings)
		if !ok {
			return nil
		}
		switch kind, _, _ := acl.Describe(name, c.Record.Value); {
		case kind == "token":
			n.Tokens++
		case kind == "policy":
			n.Policies++
		case kind == "role":
			n.Roles++
		case !strings.HasPrefix(name, command.SettingsOfTokens):
			n.OtherSettings++
		}
		return nil
	})
	return n, err
}

// explainBadSnapshot says what is wrong with the file at path, which starts with head and failed
// verification with err. The text of err itself must not change, because replicas may store it.
func explainBadSnapshot(err error, path string, head []byte) error {
	invalid, ok := errors.AsType[*command.Error](err)
	kind := keyfile.KindOf(head)
	if !ok || !errors.Is(err, command.ErrSnapshotFile) || !slices.Contains([]keyfile.Kind{{}, keyfile.Snapshot, keyfile.Gzip, keyfile.Encrypted}, kind) {
		return keyfile.NotASnapshot(err, path, head)
	}
	if path == "-" {
		path = "standard input"
	}
	const gzipMagic = "\x1f\x8b"
	is, remedy := "is not a valid snapshot file: "+invalid.Detail, "use another copy, or save a new one with holdfast snapshot save"
	switch {
	case len(head) == 0:
		is = "is empty"
	case kind != keyfile.Encrypted && !bytes.HasPrefix(head, []byte(gzipMagic)):
		is, remedy = "is not a Holdfast snapshot file", "use a file that holdfast snapshot save has written"
	case invalid.Reason == command.ReasonTruncated:
		is = "is truncated"
	case invalid.Hint != command.ErrSnapshotFile.Hint:
		remedy = invalid.Hint
	}
	return problem.New(remedy, "%w", cliutil.Reword(path+" "+is, err))
}

// adviseOnFlag sets the advice for a flag that cmd does not have, but that users expect of it.
func adviseOnFlag(cmd *cobra.Command, name, remedy string) {
	cmd.SetFlagErrorFunc(func(cmd *cobra.Command, err error) error {
		if err.Error() == "unknown flag: --"+name {
			return problem.New(remedy, "%s has no flag --%s", cmd.CommandPath(), name)
		}
		return cliutil.ExplainFlag(cmd, err)
	})
}

// openSnapshotFile opens a snapshot file, or standard input for "-", and verifies all of its
// contents.
func openSnapshotFile(cmd *cobra.Command, path string) (r snapshotReport, f *os.File, err error) {
	if f, err = cliutil.SpoolToFile(cmd, path); err != nil {
		return r, nil, err
	}
	defer func() {
		if err != nil {
			_ = f.Close()
		}
	}()
	info, err := f.Stat()
	if err != nil {
		return r, nil, problem.File(path, err)
	}
	r = snapshotReport{File: path, Size: uint64(info.Size())}
	if r.Info, r.Meta, err = snapfile.Check(bufio.NewReaderSize(f, 64<<10), ""); err != nil {
		if _, sealed := journal.Identities(nil).Decrypt(io.NewSectionReader(f, 0, info.Size())); errors.Is(sealed, journal.ErrNoKey) {
			return r, nil, problem.New("use holdfast restore --from FILE --identity-file KEY", "%w", command.ErrSnapshotFile.With("%s is encrypted", path))
		}
		head, _ := io.ReadAll(io.NewSectionReader(f, 0, keyfile.HeadSize)) // only used to improve the message
		return r, nil, explainBadSnapshot(fmt.Errorf("%s: %w", path, err), path, head)
	}
	return r, f, nil
}
