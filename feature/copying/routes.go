package copying

import (
	"context"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/copying/remotecopy"
	"github.com/holdfast-db/holdfast/http"
)

type api struct {
	server *http.Server
	jobs   Jobs
	cfg    Config
	owners ownerLinks
}

// AddRoutes serves the routes of copies, moves, jobs and mirrors. An edge passes no jobs, because it only copies and moves.
func AddRoutes(s *http.Server, jobs Jobs, cfg Config) {
	a := &api{server: s, jobs: jobs, cfg: cfg}
	if !s.IsEdge() {
		s.SetMirrors(a)
	}
	s.Handle("PUT", "/v1/copy", putCopy, http.RuleData, http.Options{Params: http.ParamsOfWaits, Edge: true, Effects: http.AlwaysChecked})
	s.Handle("PUT", "/v1/move", putMove, http.RuleData, http.Options{Params: http.ParamsOfWaits, Edge: true, Effects: http.AlwaysChecked})

	// Jobs between clusters. Creating a job requires operator:write, because a job makes nodes
	// connect to any address that it names.
	s.Handle("GET", jobsPath, a.jobHandler((*jobRequest).list), http.RuleOperatorRead, http.Options{Params: http.ParamsOfConsistency, ReadBarrier: true})
	s.Handle("POST", jobsPath, a.jobHandler((*jobRequest).create), http.RuleOperatorWrite, http.Options{
		Effects: http.AlwaysChecked, Action: http.LoggedElsewhere,
	})
	s.Handle("GET", "/v1/jobs/:id", a.jobHandler((*jobRequest).get), http.RuleOperatorRead, http.Options{Params: http.ParamsOfConsistency, ReadBarrier: true})
	s.Handle("DELETE", "/v1/jobs/:id", a.jobHandler((*jobRequest).end), http.RuleOperatorWrite, http.Options{
		Effects: http.AlwaysChecked,
		Params:  http.ParamSet(http.ParamForce),
		Action:  http.LoggedElsewhere,
	})
	s.Handle("GET", "/v1/jobs/:id/results", a.jobHandler((*jobRequest).results), http.RuleOperatorRead, http.Options{
		Params: http.ParamsOfConsistency | http.ParamSet(http.ParamAfter), ReadBarrier: true,
	})
	s.Handle("PUT", "/v1/jobs/:id/pause", a.jobHandler((*jobRequest).pause), http.RuleOperatorWrite, http.Options{Action: "paused a job"})
	s.Handle("PUT", "/v1/jobs/:id/resume", a.jobHandler((*jobRequest).resume), http.RuleOperatorWrite, http.Options{Action: http.LoggedElsewhere})
	s.Handle("PUT", "/v1/jobs/:id/switch", a.jobHandler((*jobRequest).switchOver), http.RuleOperatorWrite, http.Options{
		Effects: http.AlwaysChecked,
		Params:  http.ParamSet(http.ParamForce),
		Action:  "started switching a mirror over to its target",
	})
	s.Handle("GET", "/v1/mirrors", a.getMirrors, http.RuleOperatorRead, http.Options{Params: http.ParamsOfConsistency})
	s.Handle("DELETE", "/v1/mirrors/*id", a.deleteMirror, http.RuleOperatorWrite, http.Options{
		Effects: http.AlwaysChecked,
		Action:  "detached a mirror; its keys are now writable",
	})
	s.Handle("POST", remotecopy.Path, a.postRemoteCopy, http.RuleData, http.Options{})
}

// Jobs implements http.Mirrors.
func (a *api) Jobs(ctx context.Context) ([]command.Job, error) { return a.jobs.List(ctx) }
