// Package recovery has the routes with which an operator continues after the loss of the home site or a disk revert.
// Package node carries out promotions and pauses of locks.
package recovery

import (
	"context"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/http"
)

// Promoter is the part of a member that promotes a site.
type Promoter interface {
	// PromoteSite returns the plan for making the given site the home site. It also carries out the
	// plan if the confirm argument equals the plan's confirmation text.
	PromoteSite(ctx context.Context, site, confirm string, force bool) (command.PromotionPlan, error)
}

type api struct {
	server   *http.Server
	promoter Promoter
}

// AddRoutes serves the routes of recovery. An edge needs no promoter, because it serves none of them.
func AddRoutes(s *http.Server, promoter Promoter) {
	a := &api{s, promoter}
	s.Handle("GET", "/v1/operator/lost-security", http.SettingsHandler(getLostSecurity), http.RuleOperatorRead, http.Options{Params: http.ParamsOfConsistency})
	s.Handle("DELETE", "/v1/operator/lost-security", acknowledgeLostSecurity, http.RuleOperatorWrite, http.Options{
		Params: http.ParamSet(http.ParamCAS),
		Action: "acknowledged the lost security changes",
	})
	s.Handle("POST", "/v1/operator/lock-pause", setLockPause, http.RuleOperatorWrite, http.Options{Action: "an operator changed the pause of locks"})
	s.Handle("DELETE", "/v1/operator/fenced/*name", dismissFenced, http.RuleOperatorWrite, http.Options{
		Action: "an operator gave up the writes of a fenced node",
	})
	s.Handle("POST", "/v1/operator/advance-revision", a.advanceRevision, http.RuleOperatorWrite, http.Options{
		Params: http.ParamSet(http.ParamAfter),
		Action: "an operator advanced the revision",
	})
	s.Handle("POST", "/v1/operator/promote-site", a.promoteSite, http.RuleOperatorWrite, http.Options{
		Params: http.ParamSet(http.ParamSite, http.ParamConfirm, http.ParamForce),
		Action: http.LoggedElsewhere,
	})
}
