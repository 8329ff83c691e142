package kvcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/consistency"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/display"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

func newKVHistory() *cobra.Command {
	var (
		conn    cliutil.Conn
		reads   consistency.ReadFlags
		span    client.Span
		recurse bool
	)
	cmd := &cobra.Command{
		Use:   "history KEY|PREFIX/",
		Short: "List the changes to a key or under a prefix",
		Long: `List the changes to a key from history and then from the backup, newest first.
A note says if older changes may be missing. Times come from the leader's clock.
The BY column shows the author, if the write used an ACL token or --reason. Long
values are shortened unless you use --json.

If the argument ends with a slash, or with --recurse, list the changes of all
keys that start with it. These come only from history, and not from the backup.

The table shows when a lock was acquired or released, and the LOCK column names
the session. History does not record whether a session released its lock or
ended, so the column gives both causes if both are possible. For one key, Op in
--json is always put or delete, as in the HTTP API.

To read other keys as of one of the changes, pass its index to "holdfast kv get
--rev" or "holdfast kv list --rev".`,
		Example: `  holdfast kv history app/colour --limit 10
  holdfast kv history app/ --since '1h ago'`,
		Args: cliutil.Args(1, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if span.Limit < 1 {
				return problem.New("use 1 or more", "--limit %d is not a positive number", span.Limit)
			}

			c, opts, err := reads.Open(cmd, &conn)
			if err != nil {
				return err
			}
			since, err := applyTimes(cmd, c, &span, opts)
			if err != nil {
				return err
			}

			if !cmd.Flags().Changed("recurse") {
				recurse = strings.HasSuffix(args[0], "/")
			}
			find := keyHistory
			if recurse {
				find = prefixHistory
			}
			changes, meta, note, err := find(cmd.Context(), c, args[0], span, opts)
			if err != nil && !errors.Is(err, command.ErrKeyNotFound) {
				return err
			}
			reads.Report(cmd.ErrOrStderr(), meta)
			if recurse && len(changes) == 0 {
				if err := consistency.CheckEmptyListing(cmd, conn, c, args[0], meta); err != nil {
					return err
				}
			}
			if note != "" {
				defer cmd.PrintErrln("note:", cliutil.Printable(note))
			}
			if err != nil && len(changes) == 0 {
				text := fmt.Sprintf("key %q does not exist, and has no changes in history", args[0])
				if note != "" {
					text, err = text+", but older changes may be missing", errors.Join(err, cliutil.ErrPartial)
				}
				return problem.New("list the existing keys with holdfast kv list PREFIX", "%w", cliutil.Reword(text, err))
			}

			changes = slices.DeleteFunc(changes, func(ch client.Change) bool { return !ch.Time.IsZero() && ch.Time.Before(since) })
			list := make([]display.Change, len(changes))
			for i, ch := range changes {
				list[i] = display.ChangeOf(ch)
			}
			if conn.JSON {
				return cliutil.WriteJSON(cmd.OutOrStdout(), list)
			}
			if !recurse {
				linkChanges(cmd.Context(), c, args[0], changes, opts)
			}
			return display.WideTable(cmd, &conn, list, historyRows(changes, recurse), 0)
		},
	}

	conn.Add(cmd)
	reads.Add(cmd)
	cmd.Flags().BoolVar(&recurse, "recurse", false, "list the changes of all keys that start with the argument")
	cmd.Flags().Uint64Var(&span.From, "from", 0, "first revision to list")
	cmd.Flags().Uint64Var(&span.To, "to", 0, "last revision to list")
	cmd.Flags().String("since", "", "list the changes made after this time, "+display.TimeHelp)
	cmd.Flags().String("until", "", "list the changes made up to this time (default: now)")
	cmd.Flags().IntVar(&span.Limit, "limit", 100, "maximum number of changes to list")
	return cmd
}

// keyHistory returns the changes of a key from history and the backup, and a note if older ones may be missing.
func keyHistory(ctx context.Context, c *client.Client, key string, span client.Span, opts []client.ReadOption) (
	changes []client.Change, meta client.Meta, note string, err error,
) {
	if changes, meta, err = c.History(ctx, key, span, opts...); err == nil || errors.Is(err, command.ErrKeyNotFound) {
		changes, note = continueInBackup(ctx, c, key, span, changes, meta.Oldest, opts)
	}
	return changes, meta, note, err
}

// prefixHistory is like keyHistory for a prefix, without the backup. A node lists changes oldest first, so it reads
// windows of revisions that go back from the newest, and doubles their size.
func prefixHistory(ctx context.Context, c *client.Client, prefix string, span client.Span, opts []client.ReadOption) (
	changes []client.Change, meta client.Meta, note string, err error,
) {
	if _, meta, err = c.Keys(ctx, prefix, "", append(slices.Clip(opts), client.Limit(1))...); err != nil {
		return nil, meta, "", err
	}
	opts = append(slices.Clip(opts), client.MinIndex(meta.Applied, 0))
	first, last := max(span.From, 1), min(cmp.Or(span.To, meta.Applied), meta.Applied)
	for size := uint64(span.Limit); last >= first && len(changes) <= span.Limit; size *= 2 {
		window := client.Span{From: max(first, last-min(size, last)+1), To: last}
		var found []client.Change
		_, _, err := c.Changes(ctx, prefix, window, func(ch client.Change) error {
			found = append(found[max(len(found)-span.Limit, 0):], ch)
			return nil
		}, opts...)
		switch e, ok := errors.AsType[*client.Error](err); {
		case err == nil:
			slices.Reverse(found)
			changes, last = append(changes, found...), window.From-1
		case !ok || !errors.Is(err, command.ErrCompacted):
			return nil, meta, "", err
		case window.From <= e.Oldest:
			first = max(e.Oldest, window.From+1) // The oldest revision is not listed if it is a restore.
			note = fmt.Sprintf("history before revision %d has been compacted, so older changes may be missing", first)
		case window.From == first:
			return nil, meta, "", err
		} // Otherwise the window began among the revisions that a recovery has skipped, and a larger one crosses them.
	}
	if len(changes) > span.Limit {
		changes, note = changes[:span.Limit], fmt.Sprintf("the list ends at --limit %d, and there are older changes", span.Limit)
	}
	return changes, meta, note, nil
}

// linkChanges sets Prev in the changes to key, which are listed newest first. The predecessor of the
// oldest change takes another request, which is made only if a lock may be involved. If that
// request fails, Prev stays nil.
func linkChanges(ctx context.Context, c *client.Client, key string, changes []client.Change, opts []client.ReadOption) {
	for i := range changes {
		ch, older := &changes[i], changes[i+1:]
		mayBeLocked := ch.Op == client.OpDelete || (ch.Record.LockIndex > 0 && ch.Record.CreateRevision < ch.Index)
		if len(older) == 0 && mayBeLocked {
			older, _, _ = c.History(ctx, key, client.Span{To: ch.Index - 1, Limit: 1}, opts...)
		}
		if len(older) > 0 && older[0].Op != client.OpDelete {
			ch.Prev = &older[0].Record
		}
	}
}

// describeLock returns the type of a change, including OpLock and OpUnlock, and a note on what
// happened to the key's lock. The note is empty if no lock was involved.
func describeLock(ch client.Change) (op client.Op, note string) {
	was, is := ch.Prev, &ch.Record
	if ch.Op != client.OpDelete && is.CreateRevision == ch.Index {
		was = new(command.Record)
	}
	switch {
	case is.Session != "" && was != nil && is.LockIndex > was.LockIndex:
		return client.OpLock, fmt.Sprintf("session %.8s acquired it", is.Session)
	case is.Session != "":
		return ch.Op, fmt.Sprintf("session %.8s holds it", is.Session)
	case was == nil || was.Session == "":
		return ch.Op, ""
	case ch.Op == client.OpDelete:
		return ch.Op, fmt.Sprintf("session %.8s ended, or a client deleted its key", was.Session)
	case !is.Copied().Equal(was.Copied()): // the end of a session changes nothing else
		return client.OpUnlock, fmt.Sprintf("session %.8s released it", was.Session)
	}
	return client.OpUnlock, fmt.Sprintf("session %.8s ended or released it", was.Session)
}

// historyRows returns the table of changes. It has the columns TTL, LOCK and BY only if they are needed.
func historyRows(changes []client.Change, withKeys bool) [][]string {
	locks := slices.ContainsFunc(changes, func(ch client.Change) bool { _, note := describeLock(ch); return note != "" })
	authors := slices.ContainsFunc(changes, func(ch client.Change) bool { return ch.Author != nil })
	ttls := slices.ContainsFunc(changes, func(ch client.Change) bool { return ch.Record.TTL != 0 })
	var rows [][]string
	add := func(row []string, key, ttl, lock, author string) {
		if withKeys {
			row = slices.Insert(row, 3, key)
		}
		if ttls {
			row = append(row, ttl)
		}
		if locks {
			row = append(row, lock)
		}
		if authors {
			row = append(row, author)
		}
		rows = append(rows, row)
	}
	add([]string{"INDEX", "TIME", "CHANGE", "FLAGS", "SIZE", "VALUE"}, "KEY", "TTL", "LOCK", "BY")
	for _, ch := range changes {
		op, note := describeLock(ch)
		ch.Op = op
		ttl := "-"
		if ch.Record.TTL != 0 {
			ttl = ch.Record.TTL.String()
		}
		add(display.HistoryRow(ch), ch.Record.Key, ttl, note, display.AuthorLine(ch.Author))
	}
	return rows
}
