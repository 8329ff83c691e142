// Package undohint prints the command line that undoes a bulk write.
package undohint

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/feature/delivery/kvexport"
)

// maxHintKeys limits the changes that an Hint reads back.
const maxHintKeys = 20_000

// Hint collects the keys and the revisions by which a command's writes can be undone.
type Hint struct {
	Extent kvexport.Extent
	keys   map[string]bool // at most maxHintKeys
	Before uint64          // the revision before the first write, or zero if it is unknown or the target has no keys
}

// Start records the revision before the write, if the prefix has keys.
func (u *Hint) Start(ctx context.Context, c *client.Client, prefix string) {
	ctx, cancel := context.WithTimeout(ctx, cliutil.AdviceTimeout)
	defer cancel()
	// A stale revision would make the undo revert earlier writes too.
	if keys, meta, err := c.Keys(ctx, prefix, "", client.Consistent(), client.Limit(1)); err == nil && len(keys) > 0 {
		u.Before = max(meta.Index, meta.Applied)
	}
}

// Add records a key that the command writes.
func (u *Hint) Add(key string) {
	u.Extent.Add(key)
	if u.keys == nil {
		u.keys = map[string]bool{}
	}
	if len(u.keys) < maxHintKeys {
		u.keys[key] = true
	}
}

// Watch passes pairs on, and adds their keys under prefix.
func (u *Hint) Watch(prefix string, pairs iter.Seq2[client.Pair, error]) iter.Seq2[client.Pair, error] {
	return func(yield func(client.Pair, error) bool) {
		for p, err := range pairs {
			if err == nil {
				u.Add(strings.TrimLeft(prefix+p.Key, "/"))
			}
			if !yield(p, err) {
				return
			}
		}
	}
}

// Print prints the hint, once all keys have been written under prefix up to the revision last.
func (u *Hint) Print(cmd *cobra.Command, c *client.Client, prefix string, last uint64) {
	if u.Before == 0 || last <= u.Before {
		return
	}
	undo := undoCommand(cmd, prefix)
	inRange := fmt.Sprintf("%s --first-rev %d --last-rev %d", undo, u.Before+1, last)
	switch own, mixed, err := u.ownRevisions(cmd.Context(), c, prefix, last); {
	case err != nil:
		cmd.PrintErrf(
			"note: to list these changes for an undo, together with any that other clients have made meanwhile, run %s --dry-run\n", inRange)
	case !mixed:
		cmd.PrintErrf("note: to undo these changes, run %s\n", inRange)
	case len(own) > 0:
		cmd.PrintErrf("note: to undo these changes, but not those of other clients, run for n in %s; do %s --change $n; done\n",
			strings.Join(own, " "), undo)
	}
}

// ownRevisions returns the revisions of the command's writes, and whether other clients have written under prefix between them.
func (u *Hint) ownRevisions(ctx context.Context, c *client.Client, prefix string, last uint64) (own []string, mixed bool, err error) {
	if len(u.keys) == maxHintKeys {
		return nil, false, errors.New("there are too many keys")
	}
	ctx, cancel := context.WithTimeout(ctx, cliutil.AdviceTimeout)
	defer cancel()
	foreign := map[uint64]bool{}
	_, _, err = c.Changes(ctx, prefix, client.Span{From: u.Before + 1, To: last}, func(ch client.Change) error {
		foreign[ch.Index] = foreign[ch.Index] || !u.keys[ch.Record.Key]
		delete(u.keys, ch.Record.Key) // the command writes each key once
		return nil
	}, client.Consistent())
	for _, revision := range slices.Sorted(maps.Keys(foreign)) {
		mixed = mixed || foreign[revision]
		if !foreign[revision] {
			own = append(own, strconv.FormatUint(revision, 10))
		}
	}
	return own, mixed, err
}

// PrintChange prints the hint for a command that has written one revision.
func PrintChange(cmd *cobra.Command, prefix string, revision uint64) {
	cmd.PrintErrf("note: to undo this change, run %s --change %d\n", undoCommand(cmd, prefix), revision)
}

func undoCommand(cmd *cobra.Command, prefix string) string {
	undo := "holdfast undo " + cliutil.QuotePrefix(prefix)
	if prefix == "" {
		undo += " --all"
	}
	if cmd.Flags().Changed("http-addr") {
		addresses, _ := cmd.Flags().GetStringSlice("http-addr")
		undo += " --http-addr " + cliutil.ShellQuote(strings.Join(addresses, ","))
	}
	return undo
}
