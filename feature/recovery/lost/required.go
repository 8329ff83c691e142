package lost

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/phrase"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

// lostRequirements holds the requirements of journals that were added in the lost writes. Unlike other settings they
// are recovered, because a client cannot notice that its writes no longer wait for a journal.
type lostRequirements []command.JournalRequirement

// add records the new prefixes of latest that overlap prefix. It returns the commands for all other changes since kept.
func (l *lostRequirements) add(kept, latest []command.JournalRequirement, prefix string) (commands []string) {
	for _, r := range latest {
		if !hasRequirement(kept, r.Prefix) && (strings.HasPrefix(r.Prefix, prefix) || strings.HasPrefix(prefix, r.Prefix)) {
			*l = append(*l, r)
		} else if !slices.Contains(kept, r) {
			commands = append(commands, requireCommand(r))
		}
	}
	for _, r := range kept {
		if !hasRequirement(latest, r.Prefix) {
			commands = append(commands, fmt.Sprintf("holdfast backup require %s --remove", phrase.QuotePrefix(r.Prefix)))
		}
	}
	return commands
}

// compare drops the prefixes that have a requirement again, and describes the others. It reports whether all of the
// former require the same journals as in the lost writes. If not, only the operator knows which choice is wanted.
func (l *lostRequirements) compare(ctx context.Context, c *client.Client, w io.Writer) (same bool) {
	if len(*l) == 0 {
		return true
	}
	b, _ := c.Backup(ctx) // if the token lacks access, restore reports that
	same = true
	for _, r := range *l {
		if !hasRequirement(b.Required, r.Prefix) {
			fmt.Fprintln(w, "the recovery repeats this lost change:", phrase.Printable(requireCommand(r)))
		} else if !slices.Contains(b.Required, r) {
			fmt.Fprintln(w, "warning: this lost change is not recovered, because the prefix now has another requirement:", phrase.Printable(requireCommand(r)))
			same = false
		}
	}
	*l = slices.DeleteFunc(*l, func(r command.JournalRequirement) bool { return hasRequirement(b.Required, r.Prefix) })
	return same
}

// restore sets as many of the requirements as it can.
func (l *lostRequirements) restore(ctx context.Context, c *client.Client) (failed error) {
	for _, r := range *l {
		if err := c.SetJournalRequirement(ctx, r); err != nil {
			failed = problem.New("start the journals, and run the same command again with operator:write",
				"writes under %q no longer wait for %s, and that requirement cannot be restored: %v", r.Prefix, r.Journaled, err)
		}
	}
	return failed
}

func hasRequirement(all []command.JournalRequirement, prefix string) bool {
	return slices.ContainsFunc(all, func(r command.JournalRequirement) bool { return r.Prefix == prefix })
}

func requireCommand(r command.JournalRequirement) string {
	return fmt.Sprintf("holdfast backup require %s --journaled %s --wait %s", phrase.QuotePrefix(r.Prefix), phrase.ShellQuote(r.Journaled), r.Wait)
}
