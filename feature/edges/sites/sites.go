// Package sites serves the routes of site policies and labels, and measures the effects of their changes.
package sites

import (
	"github.com/holdfast-db/holdfast/http"
)

// AddRoutes serves the routes of site policies and labels.
func AddRoutes(s *http.Server) {
	s.Handle("GET", "/v1/site-policies", getSitePolicies, http.RuleToken, http.Options{Params: http.ParamsOfConsistency, Edge: true})
	s.Handle("PUT", "/v1/site-policies/*name", putSitePolicy, http.RuleOperatorWrite, http.Options{
		Effects: http.AlwaysChecked,
		Params:  http.ParamSet(http.ParamForce, http.ParamDryRun, http.ParamCAS),
		Action:  http.LoggedElsewhere,
	})
	s.Handle("DELETE", "/v1/site-policies/*name", deleteSitePolicy, http.RuleOperatorWrite, http.Options{
		Effects: http.AlwaysChecked,
		Params:  http.ParamSet(http.ParamForce, http.ParamDryRun, http.ParamCAS),
		Action:  http.LoggedElsewhere,
	})
	s.Handle("GET", "/v1/site-labels", getSiteLabels, http.RuleToken, http.Options{Params: http.ParamsOfConsistency, Edge: true})
	s.Handle("PUT", "/v1/site-labels/*name", putSiteLabels, http.RuleOperatorWrite, http.Options{Effects: http.AlwaysChecked, Action: http.LoggedElsewhere})
}
