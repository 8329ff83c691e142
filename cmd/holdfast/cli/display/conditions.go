package display

import (
	"fmt"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/command"
)

// Conditions formats a numbered list of problems. Neighbours of one kind share their remedy, and only the
// first few are shown, so that an outage of a large fleet does not hide the other problems.
func Conditions(list []command.Condition) string {
	var b strings.Builder
	line := func(margin, text string) { fmt.Fprintf(&b, "%14s%s\n", margin, cliutil.Printable(text)) }
	alike := 0
	for i, c := range list {
		if alike++; alike <= cliutil.SitesShown {
			since := ""
			if !c.Since.IsZero() {
				since = ", since " + c.Since.Local().Format(time.DateTime)
			}
			line(fmt.Sprintf("%2d. %-8s  ", i+1, cliutil.Printable(string(c.Severity))), fmt.Sprintf("%s: %s (%s%s)", c.Subject, c.Summary, c.Code, since))
			if c.Cause != "" {
				line("", c.Cause)
			}
		}
		if i+1 < len(list) && list[i+1].Code == c.Code && list[i+1].Remedy == c.Remedy {
			continue
		}
		if alike > cliutil.SitesShown {
			line("", fmt.Sprintf("and %d more, which --json lists", alike-cliutil.SitesShown))
		}
		line("-> ", c.Remedy)
		alike = 0
	}
	return b.String()
}
