package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/journal"
	"github.com/holdfast-db/holdfast/internal/units"
	"github.com/holdfast-db/holdfast/store"
)

func newRestore() *cobra.Command {
	var (
		f      undoFlags
		prefix string
	)
	cmd := &cobra.Command{
		Use:   "restore --from PLACE",
		Short: "Bring a cluster, or a folder, to a moment of a journal",
		Long: `Bring a new or running cluster to a moment of a journal; without --at or --rev to its
last. All keys, tokens and settings are replaced in one step, as by holdfast snapshot
restore: the revision goes on, sessions keep what they hold, and all other keys are free.

With --prefix only that folder is made as it was, by transactions, whoever has changed it
since; locked keys are kept. holdfast undo keeps what others have written.`,
		Args:    exactArgs(0, 0),
		PreRunE: notEmpty("output"),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if f.files.place == "" {
				return refuse("give "+placeHelp, "--from is missing")
			}
			var folder *string
			if cmd.Flags().Changed("prefix") {
				folder = &prefix
			}
			if folder != nil && prefix == "" {
				return refuse("leave it out to restore everything", "--prefix is empty")
			}
			c, err := f.conn.open()
			if err = cmp.Or(err, f.when.parse(cmd)); err != nil {
				return err
			}
			return f.withArchive(cmd, folder, func(a archived) error {
				switch {
				case f.output != "" && !f.dryRun:
					return f.save(cmd, a, f.output)
				case folder != nil || f.dryRun:
					return f.undo(cmd, c, prefix, client.UndoOptions{Archive: a.file, Force: true})
				}
				return f.replaceAll(cmd, c, a)
			})
		},
	}
	f.add(cmd, "at")
	cmd.Flags().StringVar(&prefix, "prefix", "", "restore only the keys that begin with this")
	cmd.Flags().StringVarP(&f.output, "output", "o", "", "write an archive of the moment to this file, and ask no cluster")
	return cmd
}

// archived is the moment that is to be restored.
type archived struct {
	store.ArchiveInfo
	file *io.SectionReader
}

// withArchive calls use with an archive of the moment that the flags name; of a folder alone, unless that is nil.
func (f *undoFlags) withArchive(cmd *cobra.Command, folder *string, use func(archived) error) error {
	file, err := store.Scratch{}.Create()
	if err != nil {
		return refuse("name a directory with space in TMPDIR", "%w", err)
	}
	defer file.Close()
	write := f.fromJournal
	if info, err := os.Stat(f.files.place); f.files.place == "-" || err == nil && !info.IsDir() {
		write = f.fromArchive
	}
	info, err := write(cmd, folder, file)
	if errors.Is(err, syscall.ENOSPC) {
		return refuse("name a directory with more space in TMPDIR", "%w", err)
	} else if err != nil {
		return withKeyRemedy(err)
	}
	return use(archived{info, file.Reader()})
}

func (f *undoFlags) fromJournal(cmd *cobra.Command, folder *string, to io.Writer) (info store.ArchiveInfo, err error) {
	ctx := cmd.Context()
	r, err := f.files.open(ctx)
	if err != nil {
		return info, err
	}
	defer r.Close()
	if r.Unheld != nil {
		fmt.Fprintf(cmd.ErrOrStderr(), "the journal's writer is not told of this restore, and may drop what is older than it keeps: %v\n", r.Unheld)
	}
	var p journal.Point
	switch {
	case f.when.revision > 0:
		p, err = r.AtRevision(ctx, f.when.revision)
	case f.when.given():
		p, err = r.AtTime(ctx, f.when.time)
	default:
		p, err = r.Newest()
	}
	if err != nil {
		return info, err
	}
	source := "the journal"
	if end, _ := r.Newest(); end.Lineage == p.Lineage {
		source += ", which ends there"
	}
	tellMoment(cmd, p.Found, source)
	return f.writeArchive(ctx, to, func(fn func(*command.Change) error) (store.ArchiveInfo, error) {
		info, err := r.Replay(ctx, p, p.Revision, folder, fn)
		info.Revision, info.Wall = p.Revision, p.Time
		return info, err
	})
}

// writeArchive writes an archive of what replay gives. One for a cluster lacks what the node would leave out, so that
// it need not write the archive anew.
func (f *undoFlags) writeArchive(ctx context.Context, to io.Writer, replay func(fn func(*command.Change) error) (store.ArchiveInfo, error)) (info store.ArchiveInfo, err error) {
	err = buffered(to, func(w io.Writer) error {
		return store.WriteArchive(ctx, w, &info, store.Scratch{}, func(fn func(*command.Change) error) (err error) {
			info, err = replay(func(c *command.Change) error {
				if f.output == "" && !store.Restorable(c.Record.Key) {
					return nil
				}
				return fn(c)
			})
			return err
		})
	})
	return info, err
}

func (f *undoFlags) fromArchive(cmd *cobra.Command, folder *string, to io.Writer) (info store.ArchiveInfo, err error) {
	if f.when.given() {
		return info, refuse("give the directory of a journal, or no moment", "%s is a file, and an archive has one moment only", f.files.place)
	}
	in, err := openSource(cmd, f.files.place)
	if err != nil {
		return info, err
	}
	defer in.Close()
	info, err = f.writeArchive(cmd.Context(), to, func(fn func(*command.Change) error) (store.ArchiveInfo, error) {
		return store.ReplayArchive(in, store.Under(folder, fn))
	})
	if err == nil {
		tellMoment(cmd, command.Found{Moment: command.Moment{Revision: info.Revision, Time: info.Wall}}, "the archive")
	}
	return info, err
}

func (f *undoFlags) save(cmd *cobra.Command, a archived, path string) error {
	told, err := writeOutput(cmd, path, func(w io.Writer) error { _, err := io.Copy(w, a.file); return err })
	if err != nil {
		return err
	}
	return f.conn.lineTo(told, a, "saved %s at index %d to %s (%s)", units.Plural(a.Keys, "key"), a.Revision, path, units.Bytes(uint64(a.file.Size())))
}

func (f *undoFlags) replaceAll(cmd *cobra.Command, c *client.Client, a archived) error {
	if !f.yes {
		there, meta, err := c.Count(cmd.Context(), "")
		if err == nil {
			err = agree(cmd, false, fmt.Sprintf("replace the %s of the cluster at %s, its tokens and its settings by the %s of then", units.Plural(there, "key"), meta.Address, units.Plural(a.Keys, "key")))
		}
		if err != nil {
			return err
		}
	}
	meta, err := c.Restore(cmd.Context(), a.file)
	if err != nil {
		return err
	}
	return f.conn.line(cmd, struct {
		archived
		Index uint64 // at which it was restored
	}{a, meta.Index}, "restored %s of index %d, now index %d", units.Plural(a.Keys, "key"), a.Revision, meta.Index)
}
