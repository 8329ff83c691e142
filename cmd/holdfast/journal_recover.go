package main

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/journal"
	"github.com/holdfast-db/holdfast/internal/units"
	"github.com/holdfast-db/holdfast/store"
)

// recovery is one run of journal recover.
type recovery struct {
	conn               connectFlags
	files              journalFlags
	prefix             string
	after              uint64
	dryRun, yes, force bool
}

func newJournalRecover() *cobra.Command {
	var f recovery
	cmd := &cobra.Command{
		Use:   "recover LOCATION",
		Short: "Write the changes that a site promotion has lost to the cluster again",
		Long: `After a site promotion, the backup or a journal may have writes that never reached the new
home site. This command finds them, shows them, and writes them to the cluster as new changes.

Each key gets the last state that it had at the old home. A key that has also been changed
at the new home is a conflict, and is kept unless you give --force. Locked keys are always
kept. Keys are written one by one, and running the command again does what is left. Changes
to tokens and settings are named, but not recovered.

After a cluster's disks were rolled back, give --timeline and --after-rev.

Exit status: 0 if all is recovered, 1 if conflicts remain or the request was rejected, 2 if
it was interrupted.`,
		Example: "  holdfast journal recover /srv/journal --dry-run",
		Args:    exactArgs(1, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			f.files.place = args[0]
			return withKeyRemedy(f.run(cmd))
		},
	}
	f.conn.add(cmd)
	f.conn.addReason(cmd)
	f.files.addIdentity(cmd)
	f.files.addTimeline(cmd)
	flags := cmd.Flags()
	flags.StringVar(&f.prefix, "prefix", "", "recover only the keys that begin with this prefix")
	flags.Var((*positiveFlag)(&f.after), "after-rev", "last revision of the timeline that the cluster still has (default: where the promotion began)")
	flags.BoolVar(&f.dryRun, "dry-run", false, "list the changes, and change nothing")
	flags.BoolVar(&f.force, "force", false, "also overwrite keys that have been changed since")
	flags.BoolVar(&f.yes, "yes", false, "do not ask for confirmation")
	return cmd
}

// lostKey is a key that was changed after the cluster's history had left the timeline.
type lostKey struct {
	Key string
	// Action is "put" or "delete", or "none" if the key already is as it should be.
	Action   string
	Conflict string `json:",omitempty"`
	// Revision is that of the key's last change in the timeline.
	Revision uint64

	last command.Record
	// shared is the key's revision at the point where the timelines parted, and current its revision now; 0 if it is absent.
	shared, current uint64
}

func (f *recovery) run(cmd *cobra.Command) error {
	ctx := cmd.Context()
	c, err := f.conn.open()
	if err != nil {
		return err
	}
	r, err := f.files.open(ctx)
	if err != nil {
		return err
	}
	defer r.Close()
	fork, err := f.findFork(ctx, c, r)
	if err != nil {
		return err
	}
	keys, settings, err := f.readLost(ctx, r, fork)
	if err != nil {
		return err
	}
	fmt.Fprintf(cmd.ErrOrStderr(), "timeline %d has %s after revision %d, up to %s\n", fork.Span.Timeline.Number,
		units.Plural(fork.Span.Last.Revision-fork.Revision, "revision"), fork.Revision, zoned(fork.Span.Last.Time))
	if len(settings) > 0 {
		fmt.Fprintf(cmd.ErrOrStderr(), "warning: these were changed too, and are not recovered: %s\n", printable(strings.Join(settings, "; ")))
	}
	if len(keys) == 0 && f.prefix != "" {
		return refuse("check the prefix, or leave it out", "none of these revisions changes a key that begins with %q", f.prefix)
	}
	for _, k := range keys {
		if err := k.compare(ctx, c, f.force); err != nil {
			return err
		}
	}
	writes, conflicts := countLost(keys)
	if !f.conn.json {
		if err := printLost(cmd, keys); err != nil {
			return err
		}
	}
	if !f.dryRun && writes > 0 {
		if err := agree(cmd, f.yes, "change "+units.Plural(writes, "key")); err != nil {
			return err
		}
		for _, k := range keys {
			if err := k.write(ctx, c); err != nil {
				return withStatus(unanswered, refuse("run the same command to do the rest", "the recovery was interrupted at %q: %w", k.Key, err))
			}
		}
		writes, conflicts = countLost(keys)
	}
	verb := "recovered"
	if f.dryRun {
		verb = "would recover"
	}
	if err := f.conn.line(cmd, keys, "%s %s; %s", verb, units.Plural(writes, "key"), units.Plural(conflicts, "conflict")); err != nil || f.dryRun || conflicts == 0 {
		return err
	}
	return refuse("--force overwrites the keys that are not locked", "kept %s", units.Plural(conflicts, "conflict"))
}

// findFork returns the last point of the abandoned timeline that the cluster has too.
func (f *recovery) findFork(ctx context.Context, c *client.Client, r *journal.Reader) (journal.Point, error) {
	newest, err := r.Newest()
	if err != nil {
		return newest, err
	}
	// This verifies that the journal is this cluster's. It is told apart from a timeline that the cluster has left.
	_, err = c.JournalChanges(ctx, newest.Moment)
	if err != nil && !errors.Is(err, command.ErrCompacted) {
		return newest, err
	}
	coverage, after := r.Coverage(), f.after
	for i := len(coverage) - 1; i > 0 && after == 0; i-- {
		if was, next := &coverage[i-1], &coverage[i]; next.First.Epoch > was.First.Epoch && (r.Timeline == 0 || r.Timeline == was.Timeline) {
			r.Timeline, after = was.Timeline, min(next.Follows, was.Last.Revision)
		}
	}
	if after == 0 && err != nil { // no writer has followed the new home yet
		var base command.Base
		_ = c.JournalBase(ctx, command.BaseRequest{Earliest: true}, func(b command.Base) io.Writer { base = b; return refusingWriter{} })
		if base.Epoch == newest.Epoch+1 {
			r.Timeline, after = newest.Span.Timeline.Number, min(base.Follows, newest.Revision)
		}
	}
	if after == 0 {
		return newest, refuse("after a rollback, give --timeline and --after-rev", "%s shows no site promotion; it has %s", f.files.place, coverage.Describe())
	}
	if r.Timeline == 0 {
		return newest, refuse("give --timeline too", "--after-rev needs a timeline; there are: %s", coverage.Describe())
	}
	end, err := r.Newest()
	if err != nil {
		return end, err
	}
	fork, err := r.AtRevision(ctx, after)
	if err == nil && fork.Span != end.Span {
		err = command.ErrJournal.With("timeline %d has a gap after revision %d", r.Timeline, fork.Span.Last.Revision)
	}
	return fork, err
}

// refusingWriter ends a download of which only the header is needed.
type refusingWriter struct{}

func (refusingWriter) Write([]byte) (int, error) { return 0, io.ErrClosedPipe }

// readLost returns the keys that were changed after a point, in order, and the tokens and settings that were.
func (f *recovery) readLost(ctx context.Context, r *journal.Reader, fork journal.Point) (keys []*lostKey, settings []string, err error) {
	lost, others := map[string]*lostKey{}, map[string]bool{}
	err = r.Tolerate(func() error {
		_, err := r.Replay(ctx, fork, fork.Span.Last.Revision, nil, func(c *command.Change) error {
			key := c.Record.Key
			switch name, isSetting := strings.CutPrefix(key, store.SpaceSettings); {
			case c.At.Revision <= fork.Revision:
			case isSetting && store.Restorable(key) && !strings.HasPrefix(name, command.SettingsOfUses):
				if strings.HasPrefix(name, command.SettingsOfTokens) {
					name = "ACL tokens, policies or roles"
				}
				others[strings.Clone(name)] = true
			case key[0] != 0 && strings.HasPrefix(key, f.prefix):
				k := &lostKey{Key: strings.Clone(key), Action: "put", Revision: c.At.Revision, last: command.Record{Value: bytes.Clone(c.Record.Value), Flags: c.Record.Flags}}
				if lost[k.Key] = k; c.Deleted {
					k.Action = "delete"
				}
			}
			return nil
		})
		if err != nil {
			return err
		}
		_, err = r.Replay(ctx, fork, fork.Revision, &f.prefix, func(c *command.Change) error {
			if k := lost[c.Record.Key]; k != nil {
				if k.shared = c.At.Revision; c.Deleted {
					k.shared = 0
				}
			}
			return nil
		})
		return err
	})
	keys = slices.AppendSeq([]*lostKey{}, maps.Values(lost))
	slices.SortFunc(keys, func(a, b *lostKey) int { return cmp.Or(cmp.Compare(a.Revision, b.Revision), cmp.Compare(a.Key, b.Key)) })
	return keys, slices.Sorted(maps.Keys(others)), err
}

// compare decides what to do with a key, from its current state.
func (k *lostKey) compare(ctx context.Context, c *client.Client, force bool) error {
	now, _, err := c.Get(ctx, k.Key, client.Consistent())
	exists := err == nil
	if !exists && !errors.Is(err, command.ErrKeyNotFound) {
		return err
	}
	switch k.current = now.ModifyRevision; {
	case k.Action == "delete" && !exists, k.Action == "put" && exists && now.Flags == k.last.Flags && bytes.Equal(now.Value, k.last.Value):
		k.Action = "none"
	case now.Session != "":
		k.Conflict = "locked"
	case k.current != k.shared && !force:
		k.Conflict = "changed since"
	}
	return nil
}

// write recovers a key, on the condition that it has not changed since compare.
func (k *lostKey) write(ctx context.Context, c *client.Client) (err error) {
	done := true
	switch {
	case k.Conflict != "":
	case k.Action == "put":
		done, _, err = c.Put(ctx, k.Key, k.last.Value, client.Flags(k.last.Flags), client.CAS(k.current))
	case k.Action == "delete":
		done, _, err = c.Delete(ctx, k.Key, client.CAS(k.current))
	}
	if err == nil && !done {
		k.Conflict = "changed since"
	}
	return err
}

func countLost(keys []*lostKey) (writes, conflicts int) {
	for _, k := range keys {
		if k.Conflict != "" {
			conflicts++
		} else if k.Action != "none" {
			writes++
		}
	}
	return writes, conflicts
}

func printLost(cmd *cobra.Command, keys []*lostKey) error {
	return buffered(cmd.OutOrStdout(), func(w io.Writer) error {
		for _, k := range keys {
			line := fmt.Sprintf("%-8s %s", k.Action, k.Key)
			if k.Action == "put" {
				line += " = " + strconv.Quote(excerpt(k.last.Value))
			}
			if k.Conflict != "" {
				line = fmt.Sprintf("CONFLICT %s  kept, %s", k.Action+line[8:], k.Conflict)
			}
			if k.Action != "none" {
				fmt.Fprintln(w, printable(line))
			}
		}
		return nil
	})
}
