package doctor

import (
	"context"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
)

// Usage describes the shared resources that are running short.
type Usage struct {
	// Unexamined is the reason why the usage could not be read.
	Unexamined string `json:",omitempty"`
	// scarce names prefixes and tokens, which a Cluster does not export.
	scarce []command.ResourceUsage
}

func (u *Usage) fetch(ctx context.Context, c *client.Client) error {
	all, _, err := c.Usage(ctx)
	u.scarce = slices.DeleteFunc(all.Resources, func(r command.ResourceUsage) bool { return r.Ratio() < command.ScarceAt })
	return err
}

// redact removes the names of prefixes and owners.
func (u *Usage) redact() {
	for i := range u.scarce {
		r := &u.scarce[i]
		r.Name, _, _ = strings.Cut(r.Name, ":")
		r.Owners = nil
	}
}

func (u *Usage) diagnose(r reporter) {
	if u.Unexamined != "" {
		r.add(Warning, "limits", "run holdfast top", "cannot check the shared resources: %s", u.Unexamined)
	}
	for _, s := range u.scarce {
		text, remedy := fmt.Sprintf("the resource %s is %.0f%% used", s.Name, math.Floor(100*s.Ratio())), "see its users with holdfast top --all"
		if s.Node != "" {
			text += " at " + s.Node
		}
		if len(s.Owners) > 0 {
			text += ", and its largest user is " + s.Owners[0].String()
		}
		if strings.HasPrefix(s.Name, command.HourlyQuota) {
			remedy = command.HourlyQuotaRemedy
		} else if s.Name == command.ResourceHistory.String() {
			text += "; at 100%, undo reaches back less far than --history-age"
			remedy = "limit the writer with holdfast quota set --bytes-per-hour, or raise --history-bytes"
		}
		r.add(Warning, "limits", remedy, "%s", cliutil.Printable(text))
	}
}
