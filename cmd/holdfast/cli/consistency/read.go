// Package consistency implements the flags that set how fresh a read must be, and which sites and journals
// a write waits for.
package consistency

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/display"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/follow"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

// ReadFlags select the consistency mode and the revision of a read.
type ReadFlags struct {
	Stale, Consistent bool
	maxStale          time.Duration
	minIndex          uint64
	Rev               uint64
	wait              time.Duration
	verbose, Held     bool
}

// Add adds the flags of AddMode, --min-index and --wait to cmd.
func (f *ReadFlags) Add(cmd *cobra.Command) {
	f.AddMode(cmd)
	fs := cmd.Flags()
	fs.Uint64Var(&f.minIndex, "min-index", 0, "minimum revision that the node must have applied before it responds")
	fs.DurationVar(&f.wait, "wait", 0, "maximum time to wait for --min-index or --rev (default 5s)")
	fs.BoolVarP(&f.verbose, "verbose", "v", false, "print the responding node and its staleness to standard error")
}

// AddMode adds only the consistency flags, for commands that stream instead of reading once.
func (f *ReadFlags) AddMode(cmd *cobra.Command) {
	fs := cmd.Flags()
	fs.BoolVar(&f.Stale, "stale", false, "read from the node's local replica, however stale it is")
	fs.BoolVar(&f.Consistent, "consistent", false, "confirm with the leader that the read is current, also on a learner")
	fs.DurationVar(&f.maxStale, "max-stale", 0, "maximum staleness of a read from the node's local replica")
}

// AddRev adds --rev, for commands that can also read history.
func (f *ReadFlags) AddRev(cmd *cobra.Command) {
	cmd.Flags().Uint64Var(&f.Rev, "rev", 0, "past revision to read from history")
}

// AddAt adds --at, for commands that have --rev.
func (f *ReadFlags) AddAt(cmd *cobra.Command) {
	cmd.Flags().String("at", "", "past point in time to read, "+display.TimeHelp)
}

// ResolveAt sets the revision to the one that was current at the time in --at, if there is one, and
// returns opts with that revision.
func (f *ReadFlags) ResolveAt(cmd *cobra.Command, c *client.Client, opts []client.ReadOption) ([]client.ReadOption, error) {
	if !cmd.Flags().Changed("at") {
		return opts, nil
	}
	at, err := display.PastTime(cmd, "at")
	switch {
	case err != nil:
		return nil, err
	case f.Rev > 0:
		return nil, problem.New("remove one of them", "--at and --rev cannot be used together")
	case at.IsZero():
		return nil, problem.New("specify a time, or omit --at to read the current state", "--at is empty")
	}
	found, err := RevisionAt(cmd.Context(), c, at, opts)
	f.Rev = found.Revision
	return append(opts, client.AtRevision(f.Rev, f.wait)), err
}

// AddHeld adds --held, for commands that list keys.
func (f *ReadFlags) AddHeld(cmd *cobra.Command) {
	cmd.Flags().BoolVar(&f.Held, "held", false, "at an edge, include only the keys that it holds instead of failing")
}

// Open validates the read flags, and returns a client and the options for its reads.
func (f *ReadFlags) Open(cmd *cobra.Command, conn *cliutil.Conn) (*client.Client, []client.ReadOption, error) {
	opts, err := f.Options(cmd)
	if err != nil {
		return nil, nil, err
	}
	c, err := conn.Open()
	return c, opts, err
}

// Options validates the flags, and returns them as read options.
func (f *ReadFlags) Options(cmd *cobra.Command) ([]client.ReadOption, error) {
	bounded := cmd.Flags().Changed("max-stale")
	switch {
	case f.Consistent && (f.Stale || bounded):
		return nil, problem.New("remove one of them", "--consistent cannot be used with --stale or --max-stale")
	case bounded && f.maxStale <= 0:
		return nil, problem.New("use a duration such as 5s", "--max-stale must be positive, not %v", f.maxStale)
	case f.wait < 0:
		return nil, problem.New("use a duration such as 5s", "--wait %v is negative", f.wait)
	case f.Rev == 0 && cmd.Flags().Changed("rev"):
		return nil, problem.New("use 1 or more, or omit --rev to read the current state", "--rev 0 is not a revision")
	}

	// --wait is only an upper bound on the wait, so --wait=0 means not to wait at all.
	switch waits := cmd.Flags().Changed("min-index") || cmd.Flags().Changed("rev"); {
	case f.wait == 0 && waits && cmd.Flags().Changed("wait"):
		f.wait = time.Millisecond // the node treats 0 as its default of 5 s
	case f.wait > 0 && !waits:
		return nil, problem.New("remove it, or use holdfast kv watch to wait for a change", "--wait only applies to --min-index and --rev")
	}

	var opts []client.ReadOption
	switch {
	case f.Consistent:
		opts = append(opts, client.Consistent())
	case bounded:
		opts = append(opts, client.MaxStale(f.maxStale))
	case f.Stale:
		opts = append(opts, client.Stale())
	case readsUnderLock(cmd):
		opts = append(opts, client.Consistent())
	}

	if f.minIndex > 0 {
		opts = append(opts, client.MinIndex(f.minIndex, f.wait))
	}
	if f.Rev > 0 {
		opts = append(opts, client.AtRevision(f.Rev, f.wait))
	}
	if f.Held {
		opts = append(opts, client.Held())
	}
	return opts, nil
}

// WarnIfFiltered warns if ACLs have removed results from a response.
func WarnIfFiltered(w io.Writer, m client.Meta) {
	if m.Filtered {
		_, _ = fmt.Fprintln(w, "warning: some results are omitted because the token lacks permission to read them")
	}
}

// Report warns about a response that is filtered, unexpectedly stale or from an abandoned node, and with --verbose
// prints where the response came from and how old it is.
func (f *ReadFlags) Report(w io.Writer, m client.Meta) {
	WarnIfFiltered(w, m)
	if m.WrongCluster {
		_, _ = fmt.Fprintf(w, "warning: %s gets no updates, because its peers belong to another cluster, as they do after a rebuild; run `holdfast status` there\n",
			m.Node)
	}
	choseAge := f.Stale || f.Consistent || f.maxStale > 0 || f.Rev > 0
	if !choseAge && m.Node != "" && (!m.StalenessKnown || m.Staleness > client.StalenessLimit) {
		follow.ReportKeys(w)(client.FollowerHealth{Stale: true, Meta: m})
	}
	if f.verbose {
		_, _ = fmt.Fprintf(w, "result last changed at index %d; served by %s at %s (%s), which has applied revision %d; %s\n",
			m.Index, m.Node, m.Site, m.Address, m.Applied, display.Age(m))
	}
}

// SuggestStale adds advice to err if cmd failed for lack of a leader and could have read with
// --stale. It returns other errors unchanged.
func SuggestStale(cmd *cobra.Command, err error) error {
	stale, noFlag := cmd.Flags().GetBool("stale")
	// A stale read fails too if the node needs the leader to look up the token.
	if noFlag != nil || stale || !errors.Is(err, command.ErrNoLeader) || command.ReasonOf(err) == command.ReasonUnverifiedToken {
		return err
	}
	how := "add --stale"
	if consistent, _ := cmd.Flags().GetBool("consistent"); consistent {
		how = "use --stale instead of --consistent"
	}
	return problem.New("to read this node's replica, which may be out of date, "+how, "%w", cliutil.Reword(cliutil.Explain(err), err))
}

// ReportListing is like Report for a listing of prefix. It also warns of an incomplete mirror, and calls CheckEmptyListing if the
// listing is empty.
func (f *ReadFlags) ReportListing(cmd *cobra.Command, conn cliutil.Conn, c *client.Client, prefix string, meta client.Meta, isEmpty bool) error {
	f.Report(cmd.ErrOrStderr(), meta)
	WarnOfPartialMirror(cmd, conn, c, prefix, meta)
	if !isEmpty {
		return nil
	}
	return CheckEmptyListing(cmd, conn, c, prefix, meta)
}

// CheckEmptyListing returns an error if a listing of prefix that has returned meta may be empty only because ACLs hide the keys.
// A node never tells a client without a token that it has filtered a response, so the rules decide for such a client.
func CheckEmptyListing(cmd *cobra.Command, conn cliutil.Conn, c *client.Client, prefix string, meta client.Meta) error {
	if conn.Authenticates() {
		if meta.Filtered {
			return problem.New("set --token to a token that can", "the token can read none of the keys under %q", cmp.Or(prefix, "/"))
		}
		return nil
	}
	ctx, cancel := context.WithTimeout(cmd.Context(), cliutil.AdviceTimeout)
	defer cancel()
	decisions, _, err := c.Authorize(ctx, "", client.Permission{Resource: "key_prefix", Access: "read", Segment: prefix})
	if err == nil && len(decisions) == 1 && decisions[0].Resource == "key_prefix" && !decisions[0].Allow {
		return problem.New("set --token or HOLDFAST_TOKEN", "no token was given, so ACLs may hide keys")
	}
	return nil
}

// FenceVariable gives the command of holdfast lock its fencing token.
const FenceVariable = "HOLDFAST_LOCK_FENCE"

// readsUnderLock reports whether cmd reads the current keys once, on behalf of a lock's holder. Such a read is
// consistent by default, because it may reach a node that awaitReplica has not checked.
func readsUnderLock(cmd *cobra.Command) bool {
	return os.Getenv(FenceVariable) != "" && cmd.Name() != "watch" && len(cliutil.GivenFlags(cmd, "watch", "rev", "at", "consistent")) == 0
}

// CatchUpUnderLock precedes a watcher of prefix. In the command of a lock, it makes one consistent read,
// after which c returns no older keys.
func CatchUpUnderLock(ctx context.Context, c *client.Client, prefix string) error {
	if os.Getenv(FenceVariable) == "" {
		return nil
	}
	_, _, err := c.Keys(ctx, prefix, "", client.Consistent(), client.Held(), client.Limit(1))
	if err == nil || cliutil.IsUnreadable(err) || ctx.Err() != nil { // the watcher reports these errors
		return nil
	}
	return problem.New("use a node that is in sync", "the keys may lack the writes of the lock's previous holder: %w", err)
}

// RevisionAt returns the revision that was current at t, from history or else from the backup.
func RevisionAt(ctx context.Context, c *client.Client, t time.Time, opts []client.ReadOption) (command.Found, error) {
	return c.RevisionAt(ctx, t, append(slices.Clip(opts), client.InBackup())...)
}
