package sitereport

import (
	"slices"
	"strings"

	"github.com/holdfast-db/holdfast/command"
)

// Withheld takes the place of a message that the reader may not see.
const Withheld = "the program also reads other keys; to see its message, run holdfast sites reports with access to them"

// Withhold returns a copy of reports without the messages of each program that reports on any prefix that is not
// readable. A program sends one message for all its prefixes, which may quote any value that it has read.
func Withhold(reports []command.SiteReport, readable func(prefix string) bool) []command.SiteReport {
	type program struct{ site, node, name string }
	hidden := map[program]bool{}
	for _, r := range reports {
		if !readable(r.Prefix) {
			hidden[program{r.Site, r.Node, r.Name}] = true
		}
	}
	reports = slices.Clone(reports)
	for i := range reports {
		r := &reports[i]
		for _, text := range []*string{&r.Reason, &r.Failure} {
			if *text != "" && hidden[program{r.Site, r.Node, r.Name}] {
				*text = Withheld
			}
		}
	}
	return reports
}

// Under returns the reports about the prefixes that begin with prefix, with no message that may quote other keys.
func Under(reports []command.SiteReport, prefix string) []command.SiteReport {
	within := func(p string) bool { return strings.HasPrefix(p, prefix) }
	return slices.DeleteFunc(Withhold(reports, within), func(r command.SiteReport) bool { return !within(r.Prefix) })
}
