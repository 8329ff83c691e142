package rollouts

import (
	"context"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/rollouts/sitereport"
)

// layeredReporter lists the failure of a program with two prefixes, at a node that holds only the keys under held.
type layeredReporter struct {
	Reporter
	held string
}

func (l layeredReporter) ListReports(_ context.Context, prefix string) ([]command.SiteReport, error) {
	if !strings.HasPrefix(prefix, l.held) {
		return nil, command.ErrOutsideSubset
	}
	return sitereport.Under([]command.SiteReport{{Prefix: "app/", Failure: "hunter2"}, {Prefix: "secrets/", Failure: "hunter2"}}, prefix), nil
}

func TestListReports_QuotesAProgramOnlyToReadersOfAllItsPrefixes(t *testing.T) {
	for _, c := range []struct {
		prefix, readable, held string
		quoted                 bool
	}{
		{prefix: "app/", quoted: true},
		{prefix: "app/", readable: "app/"},
		{prefix: "", readable: "app/"},
		{prefix: "app/", held: "app/"},
	} {
		all, err := listReports(t.Context(), layeredReporter{held: c.held}, c.prefix, func(p string) bool { return strings.HasPrefix(p, c.readable) })
		if err != nil || (c.prefix != "" && len(all) != 1) || (all[0].Failure == "hunter2") != c.quoted {
			t.Errorf("%+v: got %+v, %v", c, all, err)
		}
	}
}
