package recovery

import (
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
	plan, err := a.promoter.PromoteSite(x.Context(), site, x.Query.Get(http.ParamConfirm), force)
	if err != nil {
		return err
	}
	if x.Query.Get(http.ParamConfirm) != "" {
		x.NoteChange("home site", plan.HomeSite, plan.Site)
		x.LogAction("an operator confirmed the promotion of a site", "site", plan.Site)
	}
	plan.LockPause = command.PauseIndefinite
	plan.Unreachable, plan.HomeReached = http.OrNone(plan.Unreachable), http.OrNone(plan.HomeReached)
	for i := range plan.Members {
		plan.Members[i].Reaches = http.OrNone(plan.Members[i].Reaches)
	}
	return x.ReplyValue(&plan)
}
