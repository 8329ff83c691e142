package cli

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
)

// journalCoverage describes the keys that a listing of a journal speaks for. Every line has it, because the format has no header.
type journalCoverage struct {
	// Prefix is set if the listing has only the keys that start with it.
	Prefix string `json:",omitempty"`
	// Partial is set if the listing may lack keys under Prefix.
	Partial bool `json:",omitempty"`
}

// joinedCoverage is the coverage of lines that may have been edited, or come from several listings.
type joinedCoverage struct {
	shared, claimed string // the common prefix of all lines, and the shortest Prefix in any line
	started, marked bool
}

func (c *joinedCoverage) add(line journalChange) {
	c.marked = c.marked || line.Partial
	if line.Prefix != "" && (c.claimed == "" || len(line.Prefix) < len(c.claimed)) {
		c.claimed = line.Prefix
	}
	for _, name := range []string{line.Prefix, line.KV.Key} {
		if name != "" && !c.started {
			c.shared, c.started = name, true
		}
		for name != "" && !strings.HasPrefix(name, c.shared) {
			c.shared = strings.ToValidUTF8(c.shared[:len(c.shared)-1], "")
		}
	}
}

// prefix returns the prefix that a journal of the lines covers. It requires --partial if they lack keys under it.
func (c *joinedCoverage) prefix(cmd *cobra.Command) (prefix string, err error) {
	if c.claimed != "" {
		prefix = c.shared
	}
	if c.marked || prefix != c.claimed {
		hazard := fmt.Sprintf("the changes cover only some of the keys under %q, so a restore from the new journal would delete the others", cmp.Or(prefix, "/"))
		err = cliutil.Guard(cmd, "partial", hazard, "list them without --since, and with one --prefix that includes all of them")
	}
	return prefix, err
}
