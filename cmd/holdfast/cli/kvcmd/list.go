package kvcmd

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/consistency"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/display"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/problem"
	"github.com/holdfast-db/holdfast/internal/util/units"
)

// listing is one run of kv list, or of kv get for a prefix.
type listing struct {
	cmd   *cobra.Command
	conn  cliutil.Conn
	c     *client.Client
	reads consistency.ReadFlags
	opts  []client.ReadOption

	keys   command.Range
	limit  int // 0 for no limit
	search client.Search
	count  bool
}

func newKVList() *cobra.Command {
	var l listing
	var long bool
	cmd := &cobra.Command{
		Use:   "list [PREFIX]",
		Short: "List keys",
		Long: `List the keys that start with PREFIX, or all keys, one per line in byte order.
--after and --before take whole key names, and exclude those keys. They keep
their meaning with --reverse.`,
		Example: `  holdfast kv list app/

  # List only the top level
  holdfast kv list --separator /

  # List the last 20 keys, and the keys of March
  holdfast kv list events/ --reverse --limit 20
  holdfast kv list events/ --after events/2026-03 --before events/2026-04

  # Find the keys whose name or value contains a string
  holdfast kv list app/ --search db.example.com`,
		Args: cliutil.Args(0, 1),
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			l.cmd, l.keys.Prefix = cmd, strings.Join(args, "")
			if err := l.checkFlags(long); err != nil {
				return err
			}
			if l.c, l.opts, err = l.reads.Open(cmd, &l.conn); err != nil {
				return err
			}
			l.opts = append(l.opts, client.After(l.keys.After), client.Before(l.keys.Before))
			if l.keys.Reverse {
				l.opts = append(l.opts, client.Reverse())
			}
			if l.limit > 0 {
				l.opts = append(l.opts, client.Limit(l.limit))
			}
			if !long {
				return l.printKeys()
			}
			return l.printRecords(func(w io.Writer, records []command.Record) error {
				return printRecordTable(w, records, display.TerminalWidth(cmd.OutOrStdout()))
			})
		},
	}
	l.conn.Add(cmd)
	l.reads.Add(cmd)
	l.reads.AddRev(cmd)
	l.reads.AddHeld(cmd)
	flags := cmd.Flags()
	flags.BoolVarP(&long, "long", "l", false, "print a table with flags, sizes and revisions, or full records with --json")
	flags.Bool("keys", false, "print only key names (the default)")
	flags.BoolVar(&l.count, "count", false, "print only the number of keys")
	flags.StringVar(&l.search.Separator, "separator", "", "separator at which names are truncated and grouped, such as /")
	flags.StringVar(&l.keys.After, "after", "", "lower bound; only keys that sort after it are listed")
	flags.StringVar(&l.keys.Before, "before", "", "upper bound; only keys that sort before it are listed")
	flags.BoolVar(&l.keys.Reverse, "reverse", false, "list the keys in descending order")
	flags.IntVar(&l.limit, "limit", 0, "maximum number of keys to list (default: all)")
	flags.StringVar(&l.search.Text, "search", "", "text that a key's name or value must contain")
	flags.StringVar(&l.search.Match, "match", "text", "how --search matches: text (ignores case), case (respects it) or regexp")
	flags.StringVar(&l.search.In, "in", "", "where --search looks: keys or values (default: both)")
	return cmd
}

func (l *listing) checkFlags(long bool) error {
	flags := l.cmd.Flags()
	switch {
	case long && (cliutil.AllSet(l.cmd, "keys") || l.count || cmp.Or(l.search.Separator, l.search.Text) != ""):
		return problem.New("remove one of them", "--long cannot be used with --keys, --count, --separator or --search")
	case flags.Changed("limit") && l.limit < 1:
		return problem.New("use 1 or more", "--limit %d is not a positive number", l.limit)
	case l.search.Text == "" && (flags.Changed("match") || flags.Changed("in")):
		return problem.New("add --search TEXT", "--match and --in only apply to --search")
	}
	return nil
}

// printRecordTable prints the table of kv list --long within width columns. See display.FitTable.
func printRecordTable(w io.Writer, records []command.Record, width int) error {
	rows := [][]string{{"KEY", "FLAGS", "SIZE", "CREATED", "MODIFIED", "SESSION"}}
	expiring := slices.ContainsFunc(records, func(r command.Record) bool { return r.TTL != 0 })
	if expiring {
		rows[0] = append(rows[0], "TTL", "EXPIRES")
	}
	for _, r := range records {
		row := []string{
			r.Key, fmt.Sprint(r.Flags), units.Bytes(uint64(len(r.Value))),
			fmt.Sprint(r.CreateRevision), fmt.Sprint(r.ModifyRevision), r.Session,
		}
		if expiring {
			row = append(row, command.FormatTTL(r.TTL), formatExpiry(r.Expires))
		}
		rows = append(rows, row)
	}
	return display.FitTable(w, rows, 0, width)
}

// names returns the names of the selected keys.
func (l *listing) names() ([]string, client.Meta, error) {
	ctx := l.cmd.Context()
	if l.search.Text != "" {
		return l.c.Search(ctx, l.keys.Prefix, l.search, l.opts...)
	}
	names, meta, err := l.c.Keys(ctx, l.keys.Prefix, l.search.Separator, l.opts...)
	if !l.needsBackup(err) {
		return names, meta, err
	}
	records, meta, err := l.fromBackup(err)
	for _, r := range records {
		names = append(names, r.Key)
	}
	return names, meta, err
}

// needsBackup reports whether a read has failed because history no longer has its revision.
func (l *listing) needsBackup(err error) bool {
	return errors.Is(err, command.ErrCompacted) && l.reads.Rev > 0
}

// fromBackup lists the prefix from the backup, and applies the range, order and limit. With a separator, a record stands for a group of keys.
// Its error extends compacted, the error from history.
func (l *listing) fromBackup(compacted error) (selected []command.Record, _ client.Meta, _ error) {
	ctx, prefix, separator := l.cmd.Context(), l.keys.Prefix, l.search.Separator
	records, meta, err := l.c.ListInBackup(ctx, prefix, l.reads.Rev)
	if err != nil {
		return nil, meta, cliutil.Reword(compacted.Error()+". "+whyNoBackup(ctx, l.c, err), compacted)
	}
	for _, r := range records {
		inRange := l.keys.Contains(r.Key)
		if group, _, found := strings.Cut(r.Key[len(prefix):], separator); found && separator != "" {
			r.Key = prefix + group + separator
		}
		if inRange && r.Key != l.keys.After {
			selected = append(selected, r)
		}
	}
	selected = slices.CompactFunc(selected, func(a, b command.Record) bool { return a.Key == b.Key })
	if l.keys.Reverse {
		slices.Reverse(selected)
	}
	return selected[:min(len(selected), cmp.Or(l.limit, len(selected)))], meta, nil
}

// report prints the warnings for a listing of n keys, and fails if ACLs may be the reason for an empty one.
func (l *listing) report(meta client.Meta, n int) error {
	return l.reads.ReportListing(l.cmd, l.conn, l.c, l.keys.Prefix, meta, n == 0 && !l.filters())
}

// filters reports whether a flag can make the listing empty although the prefix has keys.
func (l *listing) filters() bool { return cmp.Or(l.keys.After, l.keys.Before, l.search.Text) != "" }

func (l *listing) printKeys() error {
	isPlain := l.keys == command.Range{Prefix: l.keys.Prefix} && l.limit == 0
	if l.count && isPlain && cmp.Or(l.search.Text, l.search.Separator) == "" { // The node counts these without listing them.
		if n, meta, err := l.c.Count(l.cmd.Context(), l.keys.Prefix, l.opts...); !l.needsBackup(err) {
			return l.printCount(meta, int(n), err)
		}
	}
	names, meta, err := l.names()
	if l.count {
		return l.printCount(meta, len(names), err)
	}
	if err == nil {
		err = l.report(meta, len(names))
	}
	if err != nil {
		return err
	}
	if l.conn.JSON {
		return cliutil.WriteJSON(l.cmd.OutOrStdout(), append([]string{}, names...))
	}
	return cliutil.Buffered(cliutil.DataOutput(l.cmd), func(w io.Writer) error {
		for _, name := range names {
			fmt.Fprintln(w, name)
		}
		return nil
	})
}

// printCount prints the result of a read for --count, or returns its error.
func (l *listing) printCount(meta client.Meta, n int, err error) error {
	if err == nil {
		err = l.report(meta, n)
	}
	if err == nil {
		_, err = fmt.Fprintln(l.cmd.OutOrStdout(), n)
	}
	return err
}

func (l *listing) printRecords(print func(io.Writer, []command.Record) error) error {
	records, meta, err := l.c.List(l.cmd.Context(), l.keys.Prefix, l.opts...)
	if l.needsBackup(err) {
		records, meta, err = l.fromBackup(err)
	}
	if err != nil {
		return err
	}
	if err := l.report(meta, len(records)); err != nil {
		return err
	}
	if l.conn.JSON {
		return writeListing(l.cmd, l.conn, l.c, l.keys.Prefix, meta, display.EntriesOf(records))
	}
	return cliutil.Buffered(cliutil.DataOutput(l.cmd), func(w io.Writer) error { return print(w, records) })
}
