package recovery

import (
	"strings"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/http"
)

// promoteSite serves POST /v1/operator/promote-site.
func (a *api) promoteSite(x *http.Exchange) error {
	site := x.Query.Get(http.ParamSite)
	if site == "" {
		return http.BadRequest("Must specify ?site with the site to promote")
	}
	force, err := x.Query.Boolean(http.ParamForce)
	force = force || err != nil // any value that does not mean false counts
	var revision uint64
	var pause string // stays empty if the replica cannot be read
	_, _ = a.server.Unguarded().Read(x.Context(), command.ReadOptions{Mode: command.ReadStale}, func(v command.View) error {
		p, _, err := command.ReadLockPause(v)
		if command.IsIndefinite(p.Length) {
			pause = command.PauseIndefinite
		}
		revision = v.Revision()
		return err
	})
	plan, err := a.promoter.PromoteSite(x.Context(), site, x.Query.Get(http.ParamConfirm), force)
	if err != nil {
		return err
	}
	if x.Query.Get(http.ParamConfirm) != "" {
		x.NoteChange("home site", plan.HomeSite, plan.Site)
		x.LogAction("an operator confirmed the promotion of a site", "site", plan.Site)
	}
	if revision == plan.Revision && !strings.HasSuffix(x.Query.Get(http.ParamConfirm), command.ConfirmPauseLocks) {
		plan.LockPause = pause
	}
	plan.Unreachable, plan.HomeReached = http.OrNone(plan.Unreachable), http.OrNone(plan.HomeReached)
	for i := range plan.Members {
		plan.Members[i].Reaches = http.OrNone(plan.Members[i].Reaches)
	}
	return x.ReplyValue(&plan)
}
