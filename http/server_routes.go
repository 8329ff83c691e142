package http

import (
	nethttp "net/http"
	"slices"
	"strings"

	"github.com/gin-gonic/gin"

	"github.com/holdfast-db/holdfast/http/fastconn"
	"github.com/holdfast-db/holdfast/internal/httpwire/multiplex"
)

// keyPath is the path prefix of requests for keys.
const keyPath = "/v1/kv/"

// HandlerFunc serves one request. It either sends a response and returns nil, or returns an error before
// it has sent anything. The server turns the error into a response.
type HandlerFunc func(*Exchange) error

// route is one method of one path.
type route struct {
	method, path string
	handle       HandlerFunc
	// rule is the permission that the route requires.
	rule Rule
	Options
}

// Options holds the optional properties of a route.
type Options struct {
	// Params are the query parameters that the handler may see. The server adds paramsEverywhere.
	Params Params
	// Tolerated are parameters that the route accepts without reading them.
	Tolerated Params
	// rejected are the parameters that ask for a guarantee which the route does not implement. The
	// server derives them.
	rejected Params
	// unscoped is set if the route belongs to no datacenter or namespace. It gets only its own params and
	// rejects no option, because browsers and monitors add arbitrary parameters to such URLs.
	unscoped bool
	// ReadBarrier is set if the handler ignores the read options. The server then enforces them
	// before it calls the handler.
	ReadBarrier bool
	// Idempotent says that a request can safely be repeated if it has an Idempotency-Key.
	Idempotent bool
	// conditional says that the route implements If-Match and If-None-Match.
	conditional bool
	// Effects is set if the handler calls review. The route then also has a dry run.
	Effects checking

	// fast is set if fastconn may serve the route's requests.
	fast bool
	// Edge is set if an edge serves the route. An edge rejects all other routes, because it lacks
	// the state to respond truthfully.
	Edge bool
	// NeedsACLs is set if the route responds with 401 while ACLs are off.
	NeedsACLs bool

	// Audit is set if the audit log records the route's requests although its rule requires no write access.
	Audit bool
	// Routine is set for routes that a program calls every second. The audit log records only their
	// denied requests.
	Routine bool
	// Action is the message that is logged after a successful request. Every route with which an
	// operator changes the cluster has one.
	Action string
}

// LoggedElsewhere is the action of a route that is logged, with more details, by its handler or by the
// component that carries it out.
const LoggedElsewhere = "-"

// base returns the part of the route's path before its trailing wildcard, and reports whether there
// is such a wildcard.
func (rt *route) base() (path string, open bool) {
	path, _, open = strings.Cut(rt.path, "/*")
	return path, open
}

func (rt *route) hasDryRun() bool {
	return rt.Effects == CheckedOnRequest || rt.Effects == AlwaysChecked
}

// The sets of parameters that routeTable uses, in addition to those of reads and waits.
var (
	paramsOfGetKey = ParamsOfReads | paramsOfRange |
		ParamSet(ParamRecurse, ParamKeys, ParamCount, ParamSeparator, ParamRaw, ParamRev, ParamSession, ParamHeld, ParamIgnore)
	paramsOfPutKey = ParamsOfWaits |
		ParamSet(ParamCAS, ParamFlags, ParamAcquire, ParamRelease, ParamStrict, ParamTTL, ParamIncr, ParamMin, ParamMax, ParamRenew)
	// Consul's clients send paramsOfConsulStatus to the status routes. Consul does not apply them there either.
	paramsOfConsulStatus = ParamSet(ParamConsistent, ParamIndex)
)

// routeTable declares the routes of the core. Features add theirs with Handle.
func (s *Server) routeTable() []route {
	return []route{
		// Keys.
		{"GET", "/v1/kv/*key", s.getKey, RuleData, Options{Params: paramsOfGetKey, conditional: true, Edge: true, fast: true}},
		{"PUT", "/v1/kv/*key", s.putKey, RuleData, Options{Params: paramsOfPutKey, conditional: true, Idempotent: true, Edge: true, fast: true}},
		{"DELETE", "/v1/kv/*key", s.deleteKey, RuleData, Options{
			Params:      ParamsOfWaits | ParamSet(ParamCAS, ParamRecurse, ParamStrict),
			conditional: true,
			Idempotent:  true,
			Tolerated:   ParamSet(ParamFlags),
			Edge:        true,
			fast:        true,
			Effects:     CheckedOnRequest,
		}},
		// A transaction does not block.
		{"PUT", "/v1/txn", s.putTxn, RuleData, Options{Params: ParamsOfConsistency | ParamsOfWaits, Idempotent: true, Edge: true, Effects: CheckedOnRequest}},
		{"PUT", "/v1/deploy/*prefix", s.putDeploy, RuleData, Options{
			Params: ParamsOfWaits | ParamSet(ParamCAS, ParamIgnore), Idempotent: true, Edge: true, Effects: AlwaysChecked,
		}},
		{"POST", "/v1/plan/keys", asDryRun(s.planKeys), RuleData, Options{Edge: true, Effects: onlyChecked}},
		{"GET", "/v1/search/*prefix", s.getSearch, RuleData, Options{
			Params: ParamsOfReads | paramsOfRange | ParamSet(ParamQ, ParamIn, ParamMatch, ParamSeparator, ParamRev, ParamHeld),
			Edge:   true,
		}},
		{"GET", "/v1/bulk/*prefix", s.getBulk, RuleData, Options{Params: ParamsOfReads | ParamSet(ParamRev, ParamPartial, ParamHeld), Edge: true}},
		{"PUT", "/v1/bulk/*prefix", s.putBulk, RuleData, Options{Params: ParamsOfWaits, Edge: true, Effects: AlwaysChecked}},
		{"GET", "/v1/history/*key", s.getHistory, RuleData, Options{
			Params: ParamsOfReads | ParamSet(ParamFrom, ParamTo, ParamLimit, ParamIn, ParamRecurse), Edge: true,
		}},
		{"GET", "/v1/changes/*prefix", s.getChanges, RuleData, Options{
			Params: ParamsOfReads | ParamSet(ParamFrom, ParamTo, ParamLimit, ParamStream, ParamInit, ParamProgress, ParamHeld, ParamOmit),
			Edge:   true,
		}},

		// Locks and sessions.
		{"GET", "/v1/locks/*prefix", s.getLocks, RuleData, Options{Params: ParamsOfReads | ParamSet(ParamHeld), Edge: true}},
		{"PUT", "/v1/lock/*key", s.putLock, RuleData, Options{Params: ParamSet(ParamSession, ParamWait, ParamKeep), Edge: true}},
		{"POST", "/v1/lock/*key", s.postLock, RuleData, Options{Params: ParamSet(ParamSession), Edge: true}},
		{"DELETE", "/v1/lock/*key", s.deleteLock, RuleData, Options{Params: ParamSet(ParamSession), Edge: true}},
		{"DELETE", "/v1/lock-queue/*key", s.deleteWaiter, RuleData, Options{Params: ParamSet(ParamSession), Edge: true}},
		{"PUT", "/v1/session/create", s.createSession, RuleData, Options{Params: ParamsOfWaits, Idempotent: true, Edge: true}},
		// Destroy, revoke and renew are naturally idempotent.
		{"PUT", "/v1/session/destroy/*id", s.destroySession, RuleData, Options{Params: ParamsOfWaits, Idempotent: true, Edge: true}},
		{"PUT", "/v1/session/revoke/*id", s.revokeSession, RuleData, Options{Params: ParamsOfWaits | ParamSet(ParamMatch), Idempotent: true, Edge: true}},
		{"PUT", "/v1/session/renew/*id", s.renewSession, RuleData, Options{Idempotent: true, Edge: true}},
		{"GET", "/v1/session/info/*id", s.getSession, RuleData, Options{Params: ParamsOfReads, Edge: true}},
		{"GET", "/v1/session/list", s.getSessions, RuleData, Options{Params: ParamsOfReads, Edge: true}},
		{"GET", "/v1/session/node/*name", s.getNodeSessions, RuleData, Options{Params: ParamsOfReads, Edge: true}},

		// Snapshot files. Reading one requires acl:write, because it contains the tokens.
		{"GET", "/v1/snapshot", s.getSnapshot, RuleACLWrite, Options{Params: ParamsOfConsistency, Tolerated: ParamSet(ParamIndex)}},
		{"PUT", "/v1/snapshot", s.putSnapshot, RuleACLWrite, Options{Effects: CheckedOnRequest, Action: LoggedElsewhere}},

		// Status.
		{"GET", "/v1/conditions", s.getConditions, RuleToken, Options{Edge: true}},
		{"GET", "/v1/status/leader", s.getLeader, RuleOpen, Options{Tolerated: paramsOfConsulStatus, Edge: true}},
		{"GET", "/v1/status/peers", s.getPeers, RuleOpen, Options{Tolerated: paramsOfConsulStatus, Edge: true}},
		{"GET", "/v1/agent/self", s.getSelf, ruleStatus, Options{Tolerated: paramsOfConsulStatus, Edge: true}},
		{"GET", "/v1/agent/traffic", s.getTraffic, RuleAgentRead, Options{Edge: true}},
		{"GET", "/v1/agent/members", s.getMembers, RuleToken, Options{Tolerated: paramsOfConsulStatus, Edge: true}},
		{"GET", "/v1/catalog/datacenters", s.getDatacenters, RuleOpen, Options{Tolerated: paramsOfConsulStatus, Edge: true}},
		{"GET", "/v1/catalog/services", s.getServices, RuleData, Options{Params: ParamsOfReads, Edge: true}},

		// Cluster operations.
		{"GET", "/v1/operator/raft/configuration", s.getRaftConfiguration, RuleOperatorRead, Options{Params: ParamsOfReads, ReadBarrier: true, Edge: true}},
		{"DELETE", "/v1/operator/raft/peer", s.deleteRaftPeer, RuleOperatorWrite, Options{
			Params: ParamSet(ParamID, ParamAddress), Action: "an operator removed a member",
		}},
		{"POST", "/v1/operator/raft/transfer-leader", s.transferLeader, RuleOperatorWrite, Options{
			Params: ParamSet(ParamID), Action: "an operator transferred leadership",
		}},
		{"POST", "/v1/operator/compact", s.postCompact, RuleOperatorWrite, Options{
			Params: ParamSet(ParamRev, ParamWait), Effects: AlwaysChecked, Action: "an operator compacted history",
		}},
		{"GET", "/v1/operator/autopilot/configuration", SettingsHandler(readAutopilot), RuleOperatorRead, Options{Params: ParamsOfReads}},
		{"PUT", "/v1/operator/autopilot/configuration", s.putAutopilot, RuleOperatorWrite, Options{
			Params: ParamSet(ParamCAS), Idempotent: true, Action: "changed the autopilot configuration",
		}},
		{"GET", "/v1/operator/autopilot/health", s.getAutopilotHealth, RuleOperatorRead, Options{Tolerated: paramsOfConsulStatus, Edge: true}},
		{"GET", "/v1/operator/autopilot/state", s.getAutopilotState, RuleOperatorRead, Options{Tolerated: paramsOfConsulStatus}},

		// Sites, replicas and edges.
		{"GET", "/v1/sites", s.getSites, RuleToken, Options{Params: ParamsOfConsistency | ParamSet(ParamIndex, ParamWait), ReadBarrier: true, Edge: true}},
		{"GET", "/v1/sites/:name/applied", s.getApplied, RuleToken, Options{Params: ParamSet(ParamIndex, ParamWait), Edge: true}},
		{"GET", "/v1/lag", s.getLag, RuleToken, Options{Edge: true}},
		{"GET", "/v1/replica/status", s.getReplicaStatus, ruleStatus, Options{Edge: true}},
		// Pause and resume are naturally idempotent.
		{"PUT", "/v1/replica/pause", s.pauseReplica, RuleAgentWrite, Options{Idempotent: true, Edge: true, Action: LoggedElsewhere}},
		{"PUT", "/v1/replica/resume", s.resumeReplica, RuleAgentWrite, Options{Idempotent: true, Edge: true, Action: LoggedElsewhere}},
		{"GET", "/v1/replicas", s.getReplicas, RuleToken, Options{Params: ParamsOfConsistency, ReadBarrier: true, Edge: true}},

		// Multiplexing, probes and the web UI.
		{"POST", "/v1/syntax/yaml", s.postYAML, RuleToken, Options{Edge: true}},
		{"GET", multiplex.Path, s.getMultiplex, RuleOpen, Options{Edge: true}},
		{"GET", "/v1/openapi.json", s.getOpenAPI, RuleOpen, Options{unscoped: true, Edge: true}},
		{"GET", "/healthz", s.getHealth, RuleOpen, Options{unscoped: true, Edge: true}},
		{"GET", "/readyz", s.getReady, RuleOpen, Options{Params: ParamSet(ParamStrict), unscoped: true, Edge: true}},
		{"GET", "/metrics", s.getMetrics, RuleAgentRead, Options{Params: ParamSet(ParamToken), unscoped: true, Edge: true}},
		{"GET", "/", s.getRoot, RuleOpen, Options{unscoped: true, Edge: true}},
		{"GET", "/ui/*file", s.getUI, RuleOpen, Options{unscoped: true, Edge: true}},
	}
}

// Handle adds a route, and its dry run if it has effects. Call it before Serve. A wildcard matches the rest
// of the path, including slashes. Such a path is also served without the wildcard, for the empty key or name.
func (s *Server) Handle(method, path string, handle HandlerFunc, rule Rule, o Options) {
	rt := route{method, path, handle, rule, o}
	s.register(rt)
	if rt.hasDryRun() {
		s.register(dryRunOf(rt))
	}
}

// register derives the remaining options of a route, and gives it to gin.
func (s *Server) register(rt route) {
	if !rt.unscoped {
		checked := paramsCheckedOnWrites
		if rt.method == nethttp.MethodGet {
			checked = paramsCheckedOnReads
		}
		rt.Params |= paramsEverywhere
		rt.rejected = (paramsAlwaysChecked | checked) &^ (rt.Params | rt.Tolerated)
	}
	s.routes = append(s.routes, rt)
	respond := s.responder(rt)
	s.addToRouter(rt.method, rt.path, respond)
	if rt.fast {
		s.keyResponders[rt.method] = respond
	}
	if base, open := rt.base(); open {
		rt.path = base
		s.addToRouter(rt.method, base, s.responder(rt))
	}
}

// registerCore registers the routes of the core, and returns the handlers of those that fastconn serves, by
// method. Redirects are off, because a client that follows one may turn its PUT into a GET.
func (s *Server) registerCore() map[string]fastconn.Handler {
	var e *gin.Engine
	withoutRouterDebugging(func() { e = gin.New() })
	e.RedirectTrailingSlash = false
	e.RedirectFixedPath = false
	e.HandleMethodNotAllowed = true
	s.engine, s.keyResponders = e, map[string]responder{}
	for _, rt := range s.routeTable() {
		s.Handle(rt.method, rt.path, rt.handle, rt.rule, rt.Options)
	}
	e.NoRoute(handler(s.responder(route{path: "none", handle: s.noRoute, rule: RuleOpen, unscoped: true, Edge: true})))
	e.NoMethod(handler(s.responder(route{path: "none", handle: s.noMethod, rule: RuleOpen, unscoped: true, Edge: true})))
	fast := map[string]fastconn.Handler{}
	for method, respond := range s.keyResponders {
		fast[method] = func(w *fastconn.Response, r *nethttp.Request) bool { return respond(w, r) }
	}
	return fast
}

func (s *Server) noRoute(x *Exchange) error {
	text := "Invalid path: " + x.Request.URL.Path
	if !strings.HasPrefix(x.Request.URL.Path, "/v1/") {
		text += " (API paths start with /v1/)"
	}
	return &Problem{
		Status: nethttp.StatusNotFound, Code: codeUnknownPath,
		Text: text, Hint: "see /v1/openapi.json for all paths",
	}
}

// noMethod responds to OPTIONS, and rejects other methods that a path does not support. gin has
// already put the supported methods in the Allow header.
func (s *Server) noMethod(x *Exchange) error {
	h := x.Writer.Header()
	methods := strings.Split(strings.ReplaceAll(h.Get("Allow"), " ", ""), ",")
	slices.Sort(methods)
	h["Allow"] = []string{"OPTIONS," + strings.Join(methods, ",")}
	if x.Request.Method == nethttp.MethodOptions {
		return x.replyEmpty(nethttp.StatusOK)
	}
	return &Problem{
		Status: nethttp.StatusMethodNotAllowed, Code: codeMethodNotAllowed,
		Text: "method " + x.Request.Method + " not allowed", Hint: "use one of " + strings.Join(methods, ", "),
	}
}
