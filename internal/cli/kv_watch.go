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
	"github.com/holdfast-db/holdfast/internal/util/retry"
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

` + followHelp + `

Every 15 seconds, the command checks its token, and warns if it has lost the
right to read some keys. A loss that begins and ends between two checks is not
reported.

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
			stderr := &lockedWriter{w: cmd.ErrOrStderr()}
			conn.OnHealth = reportKeys(stderr)
			c, opts, err := reads.open(cmd, &conn)
			if err != nil {
				return err
			}
			prefix := strings.Join(args, "")
			warnIfTokenMissing(cmd, conn, c, prefix)
			m := watchMonitor{client: c, prefix: prefix, held: reads.held, out: stderr}
			if conn.Authenticates() {
				m.check(cmd.Context())
			}
			defer m.start(cmd.Context())()
			print := printEvent
			if conn.JSON {
				print = printEventJSON
			}
			for restarted, warned := false, false; ; restarted = true {
				err = c.Watch(cmd.Context(), prefix, start, func(e client.Event) error {
					return print(cmd.OutOrStdout(), e)
				}, opts...)
				var lost *client.Error
				switch {
				case cmd.Context().Err() != nil:
					return nil // an interrupt is the normal way to stop
				case restarted && isUnavailable(err): // for example, the node is replacing its replica
					if !warned { // The client reports only the failures of a watch that has begun.
						conn.OnHealth(client.FollowerHealth{Err: err})
					}
					warned = true
					retry.Sleep(cmd.Context(), watchRestartDelay)
					continue
				case !errors.As(err, &lost) || !lost.Rebuilt:
					return err
				}
				fmt.Fprintf(stderr, "holdfast: %v; printing the current keys\n", lost)
				start, warned = client.Start{Init: true}, false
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

// watchRestartDelay is the time between the attempts to list the keys of a replaced history.
const watchRestartDelay = 250 * time.Millisecond

// isUnavailable reports whether err means that no node is available to serve the request.
func isUnavailable(err error) bool {
	return cliutil.ExitStatus(err) == cliutil.ExitUnavailable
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
		if line += "  " + e.Record.Key; e.Expired() {
			line += " (expired)"
		}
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
