package agent

import (
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/backup"
	"github.com/holdfast-db/holdfast/feature/copying"
	"github.com/holdfast-db/holdfast/feature/edges"
	recoveryfeature "github.com/holdfast-db/holdfast/feature/recovery"
	"github.com/holdfast-db/holdfast/feature/rollouts"
	"github.com/holdfast-db/holdfast/feature/schemas"
	"github.com/holdfast-db/holdfast/feature/security"
	"github.com/holdfast-db/holdfast/feature/teams"
)

// addFeatures adds the features to a member, after its core is built and before it starts.
func (r *nodeRun) addFeatures() {
	r.meter = teams.Add(r.node, r.api, r.monitor, teams.Config{State: r.state, OnceBytes: r.cfg.OnceBytes, SessionBytes: r.cfg.SessionBytes})

	login := security.Add(r.node, r.api, r.monitor, r.security(security.Config{
		Node: r.front, Edges: r.monitor.Edges, View: r.state.View,
	}))

	feeder := &feedingMember{apiNode: r.front, monitor: r.monitor, login: login}
	edgeServer, survey := edges.Add(r.node, r.api, r.monitor, feeder, r.serveSetAside, r.log.Named("edges"))
	r.edges = edgeServer

	compiled := schemas.Add(r.node, r.api)

	r.tasks = append(r.tasks, backup.Add(r.node, r.front, r.state, r.api, r.monitor, r.log.Named("backup"))...)

	r.tasks = append(r.tasks, copying.Add(r.node, r.front, r.api, r.monitor, copying.Config{
		Self: r.info.self, Dir: r.cfg.DataDir, Dial: r.host.Dial, WANRate: r.cfg.WANRate, Schemas: compiled, Log: r.log,
	}))

	feeder.Reports = rollouts.Add(r.node, r.api, r.monitor, survey.Edges, r.log)

	recoveryfeature.AddSurvey(r.node, r.api, &recoveryfeature.Member{
		ID: r.info.self.ID, View: r.state.View, MemberStatuses: r.node.MemberStatuses, Authorities: r.ownAuthorities, AdoptSecret: r.adoptSecret,
		Reclaim: r.node.Reclaim,
	})
	recoveryfeature.AddRoutes(r.api, r.node)
}

// addFeatures adds the features to an edge. It also needs the routes that it does not serve, to say so.
func (r *edgeRun) addFeatures() {
	teams.AddLocal(r.api, nil)

	security.AddToAPI(r.api, r.security(security.Config{
		Node: apiEdge{r.edge, r}, Edges: r.edge.Edges, Login: r.edge.Login,
		View: func() (command.View, error) { return r.replica.View() },
	}))

	edges.AddRoutes(r.api, r.edge, nil)

	schemas.AddRoutes(r.api, r.edge)

	backup.AddRoutes(r.api, nil)

	copying.AddRoutes(r.api, nil, copying.Config{})

	rollouts.AddRoutes(r.api, nil, r.edge)

	recoveryfeature.AddSurveyRoutes(r.api, nil)
	recoveryfeature.AddRoutes(r.api, nil)
}
