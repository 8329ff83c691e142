package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
	"github.com/holdfast-db/holdfast/internal/cli/display"
	"github.com/holdfast-db/holdfast/internal/cli/follow"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

// readFlags select the consistency mode and the revision of a read.
type readFlags struct {
	stale, consistent bool
	maxStale          time.Duration
	minIndex          uint64
	rev               uint64
	wait              time.Duration
	verbose, held     bool
}

func (f *readFlags) add(cmd *cobra.Command) {
	f.addMode(cmd)
	fs := cmd.Flags()
	fs.Uint64Var(&f.minIndex, "min-index", 0, "minimum revision that the node must have applied before it responds")
	fs.DurationVar(&f.wait, "wait", 0, "maximum time to wait for --min-index or --rev (default 5s)")
	fs.BoolVarP(&f.verbose, "verbose", "v", false, "print the responding node and its staleness to standard error")
}

// addMode adds only the consistency flags, for commands that stream instead of reading once.
func (f *readFlags) addMode(cmd *cobra.Command) {
	fs := cmd.Flags()
	fs.BoolVar(&f.stale, "stale", false, "read from the node's local replica, however stale it is")
	fs.BoolVar(&f.consistent, "consistent", false, "confirm with the leader that the read is current, also on a learner")
	fs.DurationVar(&f.maxStale, "max-stale", 0, "maximum staleness of a read from the node's local replica")
}

// addRev adds --rev, for commands that can also read history.
func (f *readFlags) addRev(cmd *cobra.Command) {
	cmd.Flags().Uint64Var(&f.rev, "rev", 0, "past revision to read from history")
}

// addAt adds --at, for commands that have --rev.
func (f *readFlags) addAt(cmd *cobra.Command) {
	cmd.Flags().String("at", "", "past point in time to read, "+display.TimeHelp)
}

// resolveAt sets the revision to the one that was current at the time in --at, if there is one, and
// returns opts with that revision.
func (f *readFlags) resolveAt(cmd *cobra.Command, c *client.Client, opts []client.ReadOption) ([]client.ReadOption, error) {
	if !cmd.Flags().Changed("at") {
		return opts, nil
	}
	at, err := display.PastTime(cmd, "at")
	switch {
	case err != nil:
		return nil, err
	case f.rev > 0:
		return nil, problem.New("remove one of them", "--at and --rev cannot be used together")
	case at.IsZero():
		return nil, problem.New("specify a time, or omit --at to read the current state", "--at is empty")
	}
	found, err := revisionAt(cmd.Context(), c, at, opts)
	f.rev = found.Revision
	return append(opts, client.AtRevision(f.rev, f.wait)), err
}

// addHeld adds --held, for commands that list keys.
func (f *readFlags) addHeld(cmd *cobra.Command) {
	cmd.Flags().BoolVar(&f.held, "held", false, "at an edge, include only the keys that it holds instead of failing")
}

// open validates the read flags, and returns a client and the options for its reads.
func (f *readFlags) open(cmd *cobra.Command, conn *cliutil.Conn) (*client.Client, []client.ReadOption, error) {
	opts, err := f.options(cmd)
	if err != nil {
		return nil, nil, err
	}
	c, err := conn.Open()
	return c, opts, err
}

func (f *readFlags) options(cmd *cobra.Command) ([]client.ReadOption, error) {
	bounded := cmd.Flags().Changed("max-stale")
	switch {
	case f.consistent && (f.stale || bounded):
		return nil, problem.New("remove one of them", "--consistent cannot be used with --stale or --max-stale")
	case bounded && f.maxStale <= 0:
		return nil, problem.New("use a duration such as 5s", "--max-stale must be positive, not %v", f.maxStale)
	case f.wait < 0:
		return nil, problem.New("use a duration such as 5s", "--wait %v is negative", f.wait)
	case f.rev == 0 && cmd.Flags().Changed("rev"):
		return nil, problem.New("use 1 or more, or omit --rev to read the current state", "--rev 0 is not a revision")
	}
	// --wait is only an upper bound on the wait. So --wait=0 means not to wait at all, and using
	// the flag on a read that never waits is not an error.
	switch waits := cmd.Flags().Changed("min-index") || cmd.Flags().Changed("rev"); {
	case f.wait == 0 && waits && cmd.Flags().Changed("wait"):
		f.wait = time.Millisecond // the node treats 0 as its default of 5 s
	case f.wait > 0 && !waits:
		fmt.Fprintln(cmd.ErrOrStderr(), "warning: --wait only applies to --min-index and --rev; use holdfast kv watch to wait for a change")
		f.wait = 0
	}
	var opts []client.ReadOption
	switch {
	case f.consistent:
		opts = append(opts, client.Consistent())
	case bounded:
		opts = append(opts, client.MaxStale(f.maxStale))
	case f.stale:
		opts = append(opts, client.Stale())
	case readsUnderLock(cmd):
		opts = append(opts, client.Consistent())
	}
	if f.minIndex > 0 {
		opts = append(opts, client.MinIndex(f.minIndex, f.wait))
	}
	if f.rev > 0 {
		opts = append(opts, client.AtRevision(f.rev, f.wait))
	}
	if f.held {
		opts = append(opts, client.Held())
	}
	return opts, nil
}

func warnIfFiltered(w io.Writer, m client.Meta) {
	if m.Filtered {
		_, _ = fmt.Fprintln(w, "warning: some results are omitted because the token lacks permission to read them")
	}
}

// report warns about a response that is filtered, unexpectedly stale or from an abandoned node, and with --verbose prints where the response came from and how old it is.
func (f *readFlags) report(w io.Writer, m client.Meta) {
	warnIfFiltered(w, m)
	if m.WrongCluster {
		_, _ = fmt.Fprintf(w, "warning: %s gets no updates, because its peers belong to another cluster, as they do after a rebuild; run `holdfast status` there\n", m.Node)
	}
	choseAge := f.stale || f.consistent || f.maxStale > 0 || f.rev > 0
	if !choseAge && m.Node != "" && (!m.StalenessKnown || m.Staleness > client.StalenessLimit) {
		follow.ReportKeys(w)(client.FollowerHealth{Stale: true, Meta: m})
	}
	if f.verbose {
		_, _ = fmt.Fprintf(w, "result last changed at index %d; served by %s at %s (%s), which has applied revision %d; %s\n", m.Index, m.Node, m.Site, m.Address, m.Applied, display.Age(m))
	}
}

// suggestStale adds advice to err if cmd failed for lack of a leader and could have read with
// --stale. It returns other errors unchanged.
func suggestStale(cmd *cobra.Command, err error) error {
	stale, noFlag := cmd.Flags().GetBool("stale")
	// A stale read fails too if the node needs the leader to look up the token.
	if noFlag != nil || stale || !errors.Is(err, command.ErrNoLeader) || strings.Contains(err.Error(), "does not know the token") {
		return err
	}
	how := "add --stale"
	if consistent, _ := cmd.Flags().GetBool("consistent"); consistent {
		how = "use --stale instead of --consistent"
	}
	return problem.New("to read this node's replica, which may be out of date, "+how, "%w", cliutil.Reword(cliutil.Explain(err), err))
}

// warnIfTokenMissing warns if no token was given and ACLs hide keys under prefix from such clients.
// A node never tells them that it has filtered a response, so the store would seem to be empty.
// The check depends only on the rules, and does not reveal whether any keys exist.
func warnIfTokenMissing(cmd *cobra.Command, conn cliutil.Conn, c *client.Client, prefix string) {
	if conn.Authenticates() {
		return
	}
	ctx, cancel := context.WithTimeout(cmd.Context(), cliutil.AdviceTimeout)
	defer cancel()
	decisions, _, err := c.Authorize(ctx, "", client.Permission{Resource: "key_prefix", Access: "read", Segment: prefix})
	if err == nil && len(decisions) == 1 && decisions[0].Resource == "key_prefix" && !decisions[0].Allow {
		fmt.Fprintln(cmd.ErrOrStderr(), "warning: no token was given, so ACLs may hide keys; set --token or HOLDFAST_TOKEN")
	}
}
