// Package security manages tokens, policies, roles, logins and the ACL mode, and the admission of nodes.
// The core enforces tokens without it: see package acl.
package security

import (
	"context"
	"sync/atomic"

	"github.com/hashicorp/go-hclog"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/security/login"
	"github.com/holdfast-db/holdfast/http"
	"github.com/holdfast-db/holdfast/internal/health"
	"github.com/holdfast-db/holdfast/internal/peerproto"
	"github.com/holdfast-db/holdfast/node"
)

// Config has what the feature needs from the rest of a node.
type Config struct {
	// Node reports on the node and the members, and Edges on the edges of the selected sites.
	Node  http.StatusSource
	Edges func(ctx context.Context, sites string) (command.Edges, error)
	// View returns the local state, as http.ACL.View does. AddToAPI also works without it.
	View func() (command.View, error)
	// Login passes a request to [Service.ServeLogin] on the leader. Add sets it.
	Login LoginFunc
	// Lockouts is nil on an edge. Add sets it.
	Lockouts Lockouts
	// TrustedCAs returns the fingerprints of the node's CAs. It is nil unless they come from a cluster secret.
	TrustedCAs func() []string
	// DataDir, if set, is where AllowBootstrap leaves its request. Role is the role in the node's flags.
	DataDir string
	Role    command.Role
	// Initial, if set, is stored in a new cluster. Every bootstrap by a client then needs AllowBootstrap.
	Initial *Initial
	Log     hclog.Logger
}

// Service is the feature on one node.
type Service struct {
	api       *http.Server
	node      *node.Node // nil on an edge
	cfg       Config
	log       hclog.Logger
	verifier  login.Verifier // used only on the leader
	workloads workloadLimit  // used only on the leader
	// initialized is set once the cluster is known not to need Config.Initial.
	initialized atomic.Bool
	// rotationEnds leads to recordAuthoritiesLoop. It is nil if that does not run.
	rotationEnds chan rotationEnd
}

// Add adds the feature to a member. The result also takes the logins of the edges that the member feeds.
func Add(n *node.Node, api *http.Server, monitor *health.Monitor, cfg Config) LoginFunc {
	cfg.Lockouts = n
	s := AddToAPI(api, cfg)
	s.cfg.Login = ForwardLogins(n, s.ServeLogin)
	s.node = n
	n.Handle(peerproto.MethodDiagnostics, node.JSON(s.serveDiagnostics))
	api.Go(s.watchACLBootstrap)
	if cfg.TrustedCAs != nil {
		s.rotationEnds = make(chan rotationEnd, 1)
		api.Go(s.recordAuthoritiesLoop)
	}
	monitor.Checks = append(monitor.Checks, s.checks()...)
	return s.cfg.Login
}

// AddToAPI adds the routes and the background tasks, which are all that an edge needs.
func AddToAPI(api *http.Server, cfg Config) *Service {
	s := &Service{api: api, cfg: cfg, log: cfg.Log.Named("http")}
	s.verifier.FetchFailed = func(method string, err error) {
		s.log.Warn("cannot fetch the signing keys of an auth method", "method", method, "error", err)
	}
	s.addRoutes()
	if api.Tokens() == nil {
		return s
	}
	if cfg.Initial != nil {
		api.ExpectInitialToken(s.initialize)
		api.Go(s.initializeLoop)
	}
	api.Go(s.reportUsesLoop)
	api.Go(s.sweepLoginsLoop)
	if !api.IsEdge() {
		api.Go(s.sweepSessionsLoop)
	}
	if cfg.View != nil {
		api.Go(s.recordACLModeLoop)
	}
	return s
}
