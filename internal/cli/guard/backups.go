package guard

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
)

// checkRequirements requires --allow-narrower if a key leaves the prefixes whose writes wait for journals.
func (r Renaming) checkRequirements(cmd *cobra.Command, c *client.Client) error {
	var key string
	err := Read(cmd, "which prefixes require journals", func(ctx context.Context) error {
		if required, err := c.RequiresJournals(ctx, r.From); !required {
			return err
		}
		keys, err := r.List(ctx)
		if err == nil && len(keys) > 0 {
			key, err = r.leavesRequirements(ctx, c, slices.Sorted(slices.Values(keys)))
		}
		return err
	}, "allow-narrower")
	if err != nil || key == "" {
		return err
	}
	hazard := fmt.Sprintf("writes to %q wait for a backup or journal, but writes to %q would not", key, r.To+strings.TrimPrefix(key, r.From))
	return cliutil.Guard(cmd, "allow-narrower", hazard, "run holdfast backup require for the target first")
}

// CheckUnjournaled is like checkRequirements, for the prefixes that lose their requirement in another store.
func CheckUnjournaled(cmd *cobra.Command, prefixes ...string) error {
	if len(prefixes) == 0 {
		return nil
	}
	hazard := fmt.Sprintf("writes under %q wait for a backup or journal at the source, but would not at the target", prefixes[0])
	return cliutil.Guard(cmd, "allow-narrower", hazard, "run holdfast backup require at the target first")
}

// leavesRequirements returns the first of the sorted keys to which checkRequirements objects, or "". It bisects
// them, because edges and most tokens cannot list the requirements.
func (r Renaming) leavesRequirements(ctx context.Context, c *client.Client, keys []string) (string, error) {
	shared := keys[0]
	for !strings.HasPrefix(keys[len(keys)-1], shared) {
		_, size := utf8.DecodeLastRuneInString(shared)
		shared = shared[:len(shared)-size]
	}
	if required, err := c.RequiresJournals(ctx, shared); !required {
		return "", err
	}
	if kept, err := AlwaysRequiresJournals(ctx, c, r.To+strings.TrimPrefix(shared, r.From)); kept || err != nil {
		return "", err
	}
	if len(keys) == 1 {
		return keys[0], nil
	}
	if key, err := r.leavesRequirements(ctx, c, keys[:len(keys)/2]); key != "" || err != nil {
		return key, err
	}
	return r.leavesRequirements(ctx, c, keys[len(keys)/2:])
}

// AlwaysRequiresJournals reports whether every write under prefix waits for journals.
func AlwaysRequiresJournals(ctx context.Context, c *client.Client, prefix string) (bool, error) {
	// No requirement continues with this character, so only those that cover a whole name overlap the longer one.
	const end = "\U0010FFFD"
	return c.RequiresJournals(ctx, prefix+end)
}

// OlderDataAdvice is the remedy if a file would be replaced with older data.
const OlderDataAdvice = "use a current source or another file name"

// CheckOlderData requires --force if a file goes back to an earlier revision that the user has not selected.
func CheckOlderData(cmd *cobra.Command, path string, before, now uint64) error {
	if flags := cmd.Flags(); now >= before || flags.Changed("rev") || flags.Changed("at") || flags.Changed("timeline") {
		return nil
	}
	return cliutil.Guard(cmd, "force", fmt.Sprintf("the previous %s is newer (index %d) than the data that replaces it (index %d)", path, before, now), OlderDataAdvice)
}

// CheckFewerKeys requires --force if a file loses most of its keys. The loss of all keys has its own checks.
func CheckFewerKeys(cmd *cobra.Command, path string, before, now uint64) error {
	if now == 0 || before <= 2*now {
		return nil
	}
	return cliutil.Guard(cmd, "force", fmt.Sprintf("the previous %s has %d keys, but its replacement has only %d", path, before, now), "check for deleted keys, name another file")
}
