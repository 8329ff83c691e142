package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
	"github.com/holdfast-db/holdfast/internal/util/problem"
	"github.com/holdfast-db/holdfast/internal/util/units"
)

// kvChange is one change of a key in the JSON form of the HTTP API.
type kvChange struct {
	Index uint64
	Op    client.Op
	KV    kvEntry
	Time  time.Time `json:",omitzero"`

	Author *command.Author `json:",omitempty"`
}

func changeOf(ch client.Change) kvChange {
	return kvChange{Index: ch.Index, Op: ch.Op, KV: entryOf(ch.Record), Time: ch.Time, Author: ch.Author}
}

// shownValue is how many characters of a value a table shows.
const shownValue = 40

func newKVHistory() *cobra.Command {
	var (
		conn  cliutil.Conn
		reads readFlags
		span  client.Span
	)
	cmd := &cobra.Command{
		Use:   "history KEY",
		Short: "List the changes to a key",
		Long: `List the changes to a key from history and then from the backup, newest first.
A note says if older changes may be missing. Times come from the leader's clock.
The BY column shows the author, if the write used an ACL token or --reason. Long
values are shortened unless you use --json.

The table shows when a lock was acquired or released, and the LOCK column names
the session. History does not record whether a session released its lock or
ended, so the column gives both causes if both are possible. With --json, Op is
always put or delete, as in the HTTP API.

To read other keys as of one of the changes, pass its index to "holdfast kv get
--rev" or "holdfast kv list --rev".`,
		Example: `  holdfast kv history app/colour --limit 10`,
		Args:    cliutil.Args(1, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if span.Limit < 1 {
				return problem.New("use 1 or more", "--limit %d is not a positive number", span.Limit)
			}
			c, opts, err := reads.open(cmd, &conn)
			if err != nil {
				return err
			}
			since, err := applyTimes(cmd, c, &span, opts)
			if err != nil {
				return err
			}
			changes, meta, err := c.History(cmd.Context(), args[0], span, opts...)
			if err != nil && !errors.Is(err, command.ErrKeyNotFound) {
				return err
			}
			reads.report(cmd.ErrOrStderr(), meta)
			changes, note := continueInBackup(cmd.Context(), c, args[0], span, changes, meta.Oldest, opts)
			if note != "" {
				defer fmt.Fprintln(cmd.ErrOrStderr(), "note:", cliutil.Printable(note))
			}
			if err != nil && len(changes) == 0 {
				text := fmt.Sprintf("key %q does not exist, and has no changes in history", args[0])
				if note != "" {
					text, err = text+", but older changes may be missing", errors.Join(err, cliutil.ErrPartial)
				}
				return problem.New("list the existing keys with holdfast kv list PREFIX", "%w", cliutil.Reword(text, err))
			}
			changes = slices.DeleteFunc(changes, func(ch client.Change) bool { return !ch.Time.IsZero() && ch.Time.Before(since) })
			list := make([]kvChange, len(changes))
			for i, ch := range changes {
				list[i] = changeOf(ch)
			}
			if conn.JSON {
				return cliutil.WriteJSON(cmd.OutOrStdout(), list)
			}
			linkChanges(cmd.Context(), c, args[0], changes, opts)
			return wideTable(cmd, &conn, list, historyRows(changes), 0)
		},
	}
	conn.Add(cmd)
	reads.add(cmd)
	cmd.Flags().Uint64Var(&span.From, "from", 0, "first revision to list")
	cmd.Flags().Uint64Var(&span.To, "to", 0, "last revision to list")
	cmd.Flags().String("since", "", "list the changes made after this time, "+timeHelp)
	cmd.Flags().String("until", "", "list the changes made up to this time (default: now)")
	cmd.Flags().IntVar(&span.Limit, "limit", 100, "maximum number of changes to list")
	return cmd
}

// linkChanges sets Prev in the changes to key, which are listed newest first. The predecessor of the
// oldest change takes another request, which is made only if a lock may be involved. If that
// request fails, Prev stays nil.
func linkChanges(ctx context.Context, c *client.Client, key string, changes []client.Change, opts []client.ReadOption) {
	for i := range changes {
		ch, older := &changes[i], changes[i+1:]
		mayBeLocked := ch.Op == client.OpDelete || ch.Record.LockIndex > 0 && ch.Record.CreateRevision < ch.Index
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
func historyRows(changes []client.Change) [][]string {
	locks := slices.ContainsFunc(changes, func(ch client.Change) bool { _, note := describeLock(ch); return note != "" })
	authors := slices.ContainsFunc(changes, func(ch client.Change) bool { return ch.Author != nil })
	ttls := slices.ContainsFunc(changes, func(ch client.Change) bool { return ch.Record.TTL != 0 })
	var rows [][]string
	add := func(row []string, ttl, lock, author string) {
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
	add([]string{"INDEX", "TIME", "CHANGE", "FLAGS", "SIZE", "VALUE"}, "TTL", "LOCK", "BY")
	for _, ch := range changes {
		op, note := describeLock(ch)
		ch.Op = op
		ttl := "-"
		if ch.Record.TTL != 0 {
			ttl = ch.Record.TTL.String()
		}
		add(historyRow(ch), ttl, note, authorLine(ch.Author))
	}
	return rows
}

func historyRow(ch client.Change) []string {
	row := []string{fmt.Sprint(ch.Index), "", string(ch.Op), "", "", ""}
	if !ch.Time.IsZero() {
		row[1] = ch.Time.Local().Format(time.DateTime)
	}
	if ch.Op != client.OpDelete {
		row[3] = fmt.Sprint(ch.Record.Flags)
		row[4] = units.Bytes(uint64(len(ch.Record.Value)))
		row[5] = excerpt(ch.Record.Value)
	}
	return row
}

// authorLine briefly describes who made a change, and why.
func authorLine(a *command.Author) string {
	if a == nil {
		return "-"
	}
	var known []string
	if token := cmp.Or(a.Token, a.Accessor.String()); token != "" {
		known = append(known, token)
	}
	if a.Address.IsValid() {
		known = append(known, a.Address.String())
	}
	if a.Node != "" {
		known = append(known, "via "+a.Node+" at "+a.Site)
	}
	who := strings.Join(known, "")
	if len(known) > 1 {
		who = known[0] + " (" + strings.Join(known[1:], ", ") + ")"
	}
	if a.Expired {
		return a.Reason
	}
	if a.Reason != "" {
		who += ": " + a.Reason
	}
	if !a.Written.IsZero() {
		who += " (first written " + a.Written.Local().Format(time.DateTime) + ")"
	}
	return who
}

// excerpt returns the beginning of a value, for display in a table.
func excerpt(value []byte) string {
	if !utf8.Valid(value) {
		return "(binary)"
	}
	if runes := []rune(string(value[:min(len(value), shownValue*utf8.UTFMax)])); len(runes) > shownValue {
		return string(runes[:shownValue-1]) + "…"
	}
	return string(value)
}
