package doctor

import (
	"context"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
	"github.com/holdfast-db/holdfast/internal/util/units"
)

// Readmissions describes the nodes whose certificate has expired.
type Readmissions struct {
	// Unexamined is the reason why the nodes could not be listed.
	Unexamined string                `json:",omitempty"`
	Waiting    []command.ExpiredNode `json:",omitempty"`
}

func (a *Readmissions) fetch(ctx context.Context, c *client.Client) error {
	all, _, err := c.Readmissions(ctx)
	a.Waiting = all.Waiting
	return err
}

func (a Readmissions) diagnose(r reporter) {
	if a.Unexamined != "" {
		r.add(Note, "certificates", "run holdfast operator readmit list", "cannot check for nodes whose certificate has expired: %s", a.Unexamined)
	}
	var names []string
	for _, n := range a.Waiting {
		names = append(names, n.Site+"/"+n.Name)
	}
	if len(names) > 0 {
		r.at(cliutil.Some(names, maxNamed)).add(Critical, "certificates", "if you still control the hosts, run holdfast operator readmit --site SITE",
			"%s cannot connect because of an expired certificate", units.Plural(len(names), "node"))
	}
}
