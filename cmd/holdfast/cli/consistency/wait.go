package consistency

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

// WaitFlags make a command wait until journals have its writes on disk, or sites have applied them.
type WaitFlags struct {
	journals, Sites string
	wait            time.Duration
	stderr          func() io.Writer
	// Partial is set if the awaited write may have only some of the keys that the command is about.
	Partial bool
}

// Add adds the flags to cmd.
func (f *WaitFlags) Add(cmd *cobra.Command) {
	f.stderr = cmd.ErrOrStderr
	cmd.Flags().StringVar(&f.journals, "journaled", "", "journals that must have the write on disk: a,b for both, or 2:a,b,c for any two")
	cmd.Flags().StringVar(&f.Sites, "await", "", "`sites` that must have applied the write: all, or names and patterns such as 'shop-*,east'")
	cmd.Flags().DurationVar(&f.wait, "wait", 0, "maximum time to wait for --journaled and --await (default 5s)")
}

// Options returns the options of the write, which are none without --journaled and --await.
func (f *WaitFlags) Options(cmd *cobra.Command) (opts []client.WriteOption, err error) {
	switch waits := cmd.Flags().Changed("wait"); {
	case waits && !f.Wanted():
		return nil, problem.New("add one of them, or remove --wait", "--wait only applies to --journaled and --await")
	case waits && f.wait <= 0:
		return nil, problem.New("use a duration such as 5s", "--wait must be positive, not %v", f.wait)
	case f.Sites == "site:":
		return nil, problem.New("check for an unset shell variable, or use --await all", "--await site: names no site")
	case f.Sites == "all":
		opts = append(opts, client.Await("", f.wait))
	case f.Sites != "":
		opts = append(opts, client.Await("site:"+strings.ReplaceAll(f.Sites, "site:", ""), f.wait))
	}
	if f.journals == "" {
		return opts, nil
	}
	need, list := 0, f.journals
	if count, rest, ok := strings.Cut(list, ":"); ok {
		n, err := strconv.Atoi(count)
		if err != nil || n < 1 {
			return nil, problem.New("use a,b for both journals, or 2:a,b,c for any two", "--journaled %q does not begin with a number of journals", f.journals)
		}
		need, list = n, rest
	}
	return append(opts, client.Journaled(need, f.wait, strings.Split(list, ",")...)), nil
}

// Wanted reports whether the write must wait for a journal or a site.
func (f *WaitFlags) Wanted() bool { return f.journals != "" || f.Sites != "" }

// Failed reports whether err means more than that a wait has timed out. After a timeout the write is committed,
// so a command reports its results before the error, which Check returns again.
func Failed(err error) bool { return err != nil && !errors.Is(err, command.ErrAwaitTimeout) }

// CheckWrite calls Check with the metadata of a single write.
func (f *WaitFlags) CheckWrite(meta client.Meta) error {
	a := command.Awaited{
		Await:         command.AwaitDone,
		Journaled:     meta.Journaled,
		MissingSites:  meta.MissingSites,
		MissingCount:  meta.MissingCount,
		ClonedEdges:   meta.ClonedEdges,
		ExcludedSites: meta.ExcludedSites,
		Undelivered:   meta.Undelivered,
		EmptySites:    meta.EmptySites,
	}
	a.ExcludedKeys, a.UncheckedSites = meta.ExcludedKeys, meta.UncheckedSites
	if meta.AwaitTimeout {
		a.Await = command.AwaitTimeout
	}
	return f.Check(a, meta.Index)
}

// Check returns an error unless the node has confirmed that the journals and sites have the writes up
// to index.
func (f *WaitFlags) Check(a command.Awaited, index uint64) error {
	if a.EmptySites != "" && f.Sites != "all" { // It is not an error, because sites are labeled before they open.
		fmt.Fprintf(f.stderr(), "warning: --await skipped the sites that have no nodes: %s\n", cliutil.Printable(strings.ReplaceAll(a.EmptySites, ",", ", ")))
	}
	if a.Undelivered && !f.Partial {
		sites := strings.ReplaceAll(a.ExcludedSites, ",", ", ")
		cause := &command.Error{Code: command.ErrRevisionNotReached.Code, Message: "the edges of " + sites + " hold none of its keys"}
		return problem.New("check the keys against holdfast sites policies, or use --await all",
			"the write is committed at revision %d, but %w", index, cause)
	}
	if a.ExcludedKeys != "" { // It is not an error, because a transaction may also write keys for the home site.
		fmt.Fprintf(f.stderr(), "warning: the write has keys that no awaited site holds, such as %s; check holdfast sites policies\n",
			cliutil.Printable(strings.ReplaceAll(a.ExcludedKeys, ",", ", ")))
	}
	if a.UncheckedSites != "" && f.Sites != "all" {
		fmt.Fprintf(f.stderr(), "warning: this edge cannot check whether the edges of %s hold the written keys; to check that, write through a node at the home site\n",
			cliutil.Printable(strings.ReplaceAll(a.UncheckedSites, ",", ", ")))
	}
	if !f.Wanted() {
		return nil
	}
	if a.ExcludedSites != "" && f.Sites == "all" { // It names no site, so it also suits a key that is meant for only some.
		fmt.Fprintf(f.stderr(), "note: the edges of %s hold none of the written keys\n", cliutil.Printable(strings.ReplaceAll(a.ExcludedSites, ",", ", ")))
	}
	return a.Err(index)
}

// AwaitRequired ends a command that skips the keys under prefix which already have the wanted contents.
// An earlier run may have written them, and then failed because a required journal did not confirm that.
// written is the revision of the command's last write, or 0 if it has made none.
func AwaitRequired(ctx context.Context, cmd *cobra.Command, c *client.Client, prefix string, written uint64) error {
	err := c.AwaitRequiredJournalsAt(ctx, prefix, written)
	switch {
	case err == nil:
		return nil
	case cliutil.IsUnreadable(err), written > 0 && !errors.Is(err, command.ErrNotJournaled):
		cliutil.Warnf(cmd, "cannot check whether any required journals have the unchanged keys: %v", err)
		return nil
	}
	return problem.New("check holdfast backup journals, and then run the command again",
		"nothing is left to write, but the wait for required journals has failed: %w", err)
}
