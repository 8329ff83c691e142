package cli

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

// kvEvent is one line of kv watch --json.
type kvEvent struct {
	ID string
	kvChange
	Prev *kvEntry `json:",omitempty"`
}

func newKVWatch() *cobra.Command {
	var (
		conn  cliutil.Conn
		reads readFlags
		start client.Start
	)
	cmd := &cobra.Command{
		Use:   "watch [PREFIX]",
		Short: "Print changes as they happen",
		Long: `Print each change to a key that starts with PREFIX, or to any key, until
interrupted. With --json, each line is a JSON object with the full value. If a
node fails, the watch continues at the next address in --http-addr without
missing or repeating a change. To resume later, pass a line's ID to --after.

If the cluster was rebuilt from a snapshot file, rolled back to a backup, or
moved to a home site that lacks changes already printed, the command reports
this on standard error and prints the current keys, as with --init.`,
		Example: `  holdfast kv watch app/
  holdfast kv watch app/ --init --json`,
		Args: cliutil.Args(0, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if start.Init && start.From > 0 {
				return problem.New("remove one of them", "--init starts from the current state, and cannot be used with --from")
			}
			c, opts, err := reads.open(cmd, &conn)
			if err != nil {
				return err
			}
			// Warn if ACLs hide some of the keys. Errors are ignored here, because the watch
			// reports them too.
			warnIfTokenMissing(cmd, conn, c, strings.Join(args, ""))
			if token, _ := conn.Secret(); token != "" {
				if _, meta, _ := c.Count(cmd.Context(), strings.Join(args, ""), client.Stale()); meta.Filtered {
					fmt.Fprintln(cmd.ErrOrStderr(), "warning: changes to some keys are omitted because the token lacks permission to read them")
				}
			}
			print := printEvent
			if conn.JSON {
				print = printEventJSON
			}
			for {
				err = c.Watch(cmd.Context(), strings.Join(args, ""), start, func(e client.Event) error {
					return print(cmd.OutOrStdout(), e)
				}, opts...)
				var lost *client.Error
				switch {
				case cmd.Context().Err() != nil:
					return nil // an interrupt is the normal way to stop
				case !errors.As(err, &lost) || !lost.Rebuilt:
					return err
				}
				_, _ = fmt.Fprintf(cmd.ErrOrStderr(), "holdfast: %v; printing the current keys\n", lost)
				start = client.Start{Init: true}
			}
		},
	}
	conn.Add(cmd)
	reads.addMode(cmd)
	reads.addHeld(cmd)
	cmd.Flags().Uint64Var(&start.From, "from", 0, "revision to start from (default: only new changes)")
	cmd.Flags().BoolVar(&start.Init, "init", false, "print all current keys first, followed by a \"sync\" line")
	cmd.Flags().StringVar(&start.After, "after", "", "ID of the last line received, to resume after it")
	return cmd
}

// printEvent prints an event as text.
func printEvent(w io.Writer, e client.Event) error {
	at := "-"
	if !e.Time.IsZero() {
		at = e.Time.Local().Format(time.DateTime)
	}
	line := fmt.Sprintf("%d  %s  %-6s", e.Index, at, e.Op)
	switch e.Op {
	case client.OpSync:
	case client.OpDelete:
		line += "  " + e.Record.Key
	default:
		line += "  " + e.Record.Key + " = " + excerpt(e.Record.Value)
	}
	_, err := fmt.Fprintln(w, strings.TrimRight(cliutil.Printable(line), " "))
	return err
}

// printEventJSON prints an event as one line of JSON.
func printEventJSON(w io.Writer, e client.Event) error {
	enc := json.NewEncoder(w)
	enc.SetEscapeHTML(false)
	if e.Op == client.OpSync {
		return enc.Encode(map[string]any{"ID": e.ID, "Index": e.Index, "Op": e.Op})
	}
	line := kvEvent{ID: e.ID, kvChange: changeOf(e.Change)}
	if e.Prev != nil {
		line.Prev = new(entryOf(*e.Prev))
	}
	return enc.Encode(line)
}
