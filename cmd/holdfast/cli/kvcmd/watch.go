package kvcmd

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/consistency"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/display"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/follow"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/problem"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// kvEvent is one line of kv watch --json.
type kvEvent struct {
	ID string
	display.Change
	Prev *display.Entry `json:",omitempty"`
}

func newKVWatch() *cobra.Command {
	var (
		conn  cliutil.Conn
		reads consistency.ReadFlags
		start client.Start
	)
	cmd := &cobra.Command{
		Use:   "watch [PREFIX]",
		Short: "Print changes as they happen",
		Long: `Print each change to a key that starts with PREFIX, or to any key, until
interrupted. With --json, each line is a JSON object with the full value. If a
node fails, the watch continues at the next address in --http-addr without
missing or repeating a change. To resume later, pass a line's ID to --after.

` + follow.Help + `

The command warns if its token loses the right to read some keys.

If the cluster was rebuilt from a snapshot file, reverted to older disks, or
moved to a home site that lacks changes already printed, the command reports
this on standard error and prints the current keys, as with --init. It then
prints a delete for each key that it has printed and that is no longer listed.
Without --init, it warns that it cannot report the deletes of other keys.

With --init and without --after, it does the same if the changes that it needs
have been compacted, or if an edge no longer holds the prefix. Otherwise it
exits with status 1, because it could not report the deletes that it has missed.
With --init, it also prints the keys again if its token gains the right to read
more of them. It prints no delete for a key that the token may not read.`,
		Example: `  holdfast kv watch app/
  holdfast kv watch app/ --init --json`,
		Args: cliutil.Args(0, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if start.Init && start.From > 0 {
				return problem.New("remove one of them", "--init starts from the current state, and cannot be used with --from")
			}

			stderr := &lockedWriter{w: cmd.ErrOrStderr()}
			var unhealthy atomic.Bool
			conn.OnHealth = func(h client.FollowerHealth) {
				unhealthy.Store(!h.OK())
				follow.ReportKeys(stderr)(h)
			}
			conn.OnRightsLost = func(prefix string) {
				fmt.Fprintf(stderr, "warning: the token has lost the right to read some keys under %q, so their changes are omitted\n", prefix)
			}
			var w keyWatch
			conn.OnRightsGained = func(string) { w.rightsGained() }

			c, opts, err := reads.Open(cmd, &conn)
			if err != nil {
				return err
			}

			prefix, err := optionalPrefix(cmd, args)
			if err != nil {
				return err
			}
			if !reads.Stale {
				if err := consistency.CatchUpUnderLock(cmd.Context(), c, prefix); err != nil {
					return err
				}
			}

			if err := consistency.CheckEmptyListing(cmd, conn, c, prefix, client.Meta{}); err != nil { // Some keys may be public.
				cliutil.Warnf(cmd, "%s", cliutil.Explain(err))
			}
			if start.Init {
				consistency.WarnOfPartialMirror(cmd, conn, c, prefix, client.Meta{})
			}

			m := watchMonitor{client: c, prefix: prefix, held: reads.Held, out: stderr}
			if conn.Authenticates() {
				// A node that hangs must not delay the start.
				ctx, cancel := context.WithTimeout(cmd.Context(), cliutil.AdviceTimeout)
				m.check(ctx)
				cancel()
			}
			defer m.start(cmd.Context())()

			w = keyWatch{c: c, prefix: prefix, opts: opts, held: reads.Held, out: cmd.OutOrStdout(), log: stderr, unhealthy: &unhealthy, format: printEvent}
			if conn.JSON {
				w.format = printEventJSON
			}
			w.keys, w.complete = map[string]bool{}, start.Init && start.After == ""
			return w.run(cmd.Context(), start)
		},
	}

	conn.Add(cmd)
	reads.AddMode(cmd)
	reads.AddHeld(cmd)
	cmd.Flags().Bool("all", false, allKeysHelp)
	cmd.Flags().Uint64Var(&start.From, "from", 0, "revision to start from (default: only new changes)")
	cmd.Flags().BoolVar(&start.Init, "init", false, "print all current keys first, followed by a \"sync\" line")
	cmd.Flags().StringVar(&start.After, "after", "", "ID of the last line received, to resume after it")
	return cmd
}

// keyWatch holds the state of kv watch.
type keyWatch struct {
	c        *client.Client
	prefix   string
	opts     []client.ReadOption
	held     bool
	out, log io.Writer
	format   func(io.Writer, client.Event) error
	// unhealthy is set while the client reports a problem, such as a stale node.
	unhealthy *atomic.Bool

	// keys holds the keys that exist according to the output, and whether the latest listing or a later
	// change has confirmed each. complete is set if the output has begun with all keys.
	keys     map[string]bool
	complete bool
	lastID   string // of the last line
	revision uint64 // the highest that was printed since the cluster's history was last replaced

	interrupt context.CancelCauseFunc // ends the current call of watch
}

// run prints events until ctx is done, and lists the keys again if the watch cannot continue.
func (w *keyWatch) run(ctx context.Context, start client.Start) error {
	var err error
	_ = follow.AwaitCluster(ctx, follow.StartTimeout, w.log, func() error {
		err = w.watch(ctx, start, func() {})
		if w.lastID != "" {
			return nil // The watch has begun, and must not start again.
		}
		return err
	})
	for ctx.Err() == nil {
		lost, _ := errors.AsType[*client.Error](err)
		switch {
		case errors.Is(err, errRightsChanged):
		case lost != nil && lost.Rebuilt:
			w.revision = 0
		case !w.complete && errors.Is(err, command.ErrCompacted):
			return problem.New("start again with --init and without --after, which also continues after such a gap", "%w", err)
		case !w.complete || w.lastID == "":
			return err
		case !errors.Is(err, command.ErrCompacted) && !errors.Is(err, command.ErrOutsideSubset):
			return err
		}
		if lost != nil {
			err = lost
		}
		fmt.Fprintf(w.log, "holdfast: %v; printing the current keys once a node serves them\n", err)
		if !w.complete {
			fmt.Fprintln(w.log, `warning: deletes may be missing, because the watch did not begin with all keys; treat each key that is not listed before the next "sync" line as deleted, or use --init`)
		}
		err = w.resync(ctx)
	}
	return nil // an interrupt is the normal way to stop
}

var errRightsChanged = errors.New("the token's rights may have changed")

// watch prints the events of one call of Client.Watch, and calls before ahead of each.
func (w *keyWatch) watch(ctx context.Context, start client.Start, before func()) error {
	ctx, w.interrupt = context.WithCancelCause(ctx)
	defer w.interrupt(nil)
	return w.c.Watch(ctx, w.prefix, start, func(e client.Event) error {
		before()
		if e.Op == client.OpSync {
			if err := w.printDeletes(ctx, e.Index); err != nil {
				return err
			}
		}
		return w.print(e)
	}, w.opts...)
}

// rightsGained is called during watch if the output may lack changes that the token can read now.
func (w *keyWatch) rightsGained() {
	if w.complete {
		w.interrupt(errRightsChanged)
	} else {
		fmt.Fprintf(w.log, "warning: %v, and changes that were omitted are not repeated; use --init without --after to get the current keys\n",
			errRightsChanged)
	}
}

// resync waits until a node serves the prefix, and then watches it from the current state.
func (w *keyWatch) resync(ctx context.Context) error {
	for key := range w.keys {
		w.keys[key] = false
	}
	report := follow.ReportKeys(w.log)
	for began, warned := false, false; ; warned = true {
		err := w.checkNotBehind(ctx)
		if err == nil {
			err = w.watch(ctx, client.Start{Init: true}, func() {
				if !began && warned && !w.unhealthy.Load() {
					report(client.FollowerHealth{})
				}
				began = true
			})
		}
		// For example, the node is replacing its replica.
		waits := cliutil.IsUnavailable(err) || (w.complete && errors.Is(err, command.ErrOutsideSubset))
		if !retry.Sleep(ctx, follow.RestartDelay) || began || !waits {
			return err
		}
		if !warned { // The client reports only the failures of a watch that has begun.
			report(client.FollowerHealth{Err: err})
		}
	}
}

// checkNotBehind returns an error if a listing would be older than the output.
func (w *keyWatch) checkNotBehind(ctx context.Context) error {
	if w.revision == 0 {
		return nil
	}
	opts := []client.ReadOption{client.Limit(1)}
	if w.held {
		opts = append(opts, client.Held())
	}
	_, meta, err := w.c.Keys(ctx, w.prefix, "", append(opts, client.Stale())...)
	if err == nil && meta.Applied < w.revision {
		// Only the leader can tell a node that lags from a cluster that was rolled back.
		_, _, err = w.c.Keys(ctx, w.prefix, "", append(opts, client.Consistent())...)
	}
	return err
}

// printDeletes ends the listing at a revision with a delete for each key that has disappeared. It skips
// the keys that the token may not read, because those may still exist.
func (w *keyWatch) printDeletes(ctx context.Context, revision uint64) error {
	var missing []client.Permission
	for _, key := range slices.Sorted(maps.Keys(w.keys)) {
		if !w.keys[key] {
			missing = append(missing, client.Permission{Resource: "key", Access: "read", Segment: key})
		}
	}
	const keysPerRequest = 64
	for batch := range slices.Chunk(missing, keysPerRequest) {
		decisions, _, err := w.c.Authorize(ctx, "", batch...)
		if err != nil && !cliutil.HasNoACLs(err) {
			return fmt.Errorf("%w: %w", errRightsChanged, err)
		}
		for i, p := range batch {
			if i < len(decisions) && !decisions[i].Allow {
				continue
			}
			gone := client.Change{Index: revision, Op: client.OpDelete, Record: command.Record{Key: p.Segment}}
			if err := w.print(client.Event{ID: w.lastID, Change: gone}); err != nil {
				return err
			}
		}
	}
	return nil
}

// print prints e, and records its effect.
func (w *keyWatch) print(e client.Event) error {
	if e.Op == client.OpDelete {
		delete(w.keys, e.Record.Key)
	} else if e.Op != client.OpSync {
		w.keys[e.Record.Key] = true
	}
	w.lastID, w.revision = e.ID, max(w.revision, e.Index)
	return w.format(w.out, e)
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
		if e.Expired() {
			line += " (expired)"
		}
	default:
		line += "  " + e.Record.Key + " = " + display.Excerpt(e.Record.Value)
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
	line := kvEvent{ID: e.ID, Change: display.ChangeOf(e.Change)}
	if e.Prev != nil {
		line.Prev = new(display.EntryOf(*e.Prev))
	}
	return enc.Encode(line)
}

// watchCheckInterval is the time between two checks of a watchMonitor.
const watchCheckInterval = 15 * time.Second

// watchChecker is the part of *client.Client that a watchMonitor uses.
type watchChecker interface {
	Keys(ctx context.Context, prefix, separator string, opts ...client.ReadOption) ([]string, client.Meta, error)
	Authorize(ctx context.Context, accessor string, permissions ...client.Permission) ([]client.Decision, client.Meta, error)
}

// watchMonitor tells the user when the token of kv watch lacks rights. The stream itself reports only
// a loss that happens while it is connected, and the streams of older nodes report none.
type watchMonitor struct {
	client watchChecker
	prefix string
	held   bool
	out    io.Writer

	// The results of the last check. covered is set if the token may read every possible key of the prefix.
	filtered, covered bool
}

// start runs checks in the background until ctx is done or stop is called.
func (m *watchMonitor) start(ctx context.Context) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	running.Go(func() {
		for retry.Sleep(ctx, watchCheckInterval) {
			m.check(ctx)
		}
	})
	return func() { cancel(); running.Wait() }
}

// check warns if ACLs have begun to hide keys from the token. It ignores errors, which the watch
// reports itself.
func (m *watchMonitor) check(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, watchCheckInterval)
	defer cancel()
	opts := []client.ReadOption{client.Stale(), client.Limit(1)}
	if m.held {
		opts = append(opts, client.Held())
	}
	_, meta, err := m.client.Keys(ctx, m.prefix, "", opts...)
	if err != nil {
		return
	}
	// A listing is marked as filtered only while a hidden key exists, so check the rules too. That
	// fails if the node has no ACLs.
	lost := false
	if d, _, err := m.client.Authorize(ctx, "", client.Permission{Resource: "key_prefix", Access: "read", Segment: m.prefix}); err == nil && len(d) == 1 {
		lost, m.covered = m.covered && !d[0].Allow, d[0].Allow
	}
	if lost || (meta.Filtered && !m.filtered) {
		fmt.Fprintln(m.out, "warning: changes to some keys are omitted because the token lacks permission to read them")
	}
	m.filtered = meta.Filtered
}

// lockedWriter lets several goroutines write to w.
type lockedWriter struct {
	mu sync.Mutex
	w  io.Writer // guarded by mu
}

func (l *lockedWriter) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.w.Write(p)
}
