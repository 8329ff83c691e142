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

// handlerFunc serves one request. It either sends a response and returns nil, or returns an error before
// it has sent anything. The server turns the error into a response.
type handlerFunc func(*Server, *exchange) error

// route is one method of one path.
type route struct {
	method, path string
	// params are the query parameters the handler may see.
	params params
	// rejected are the parameters that this route rejects, because they ask for a guarantee that it
	// does not implement. withOptions sets this field and the options field.
	rejected params
	options
	handle handlerFunc
	// rule is the permission that the route requires.
	rule rule
	// fast is set if fastconn may serve the route's requests.
	fast bool
	// edge is set if an edge serves the route. An edge rejects all other routes, because it lacks
	// the state to respond truthfully.
	edge bool
	// routine is set for routes that a program calls every second. The audit log records only their
	// denied requests.
	routine bool
	// action is the message that is logged after a successful request, if any. newEngine sets it.
	action string
}

// base returns the part of the route's path before its trailing wildcard, and reports whether there
// is such a wildcard.
func (rt *route) base() (path string, open bool) {
	path, _, open = strings.Cut(rt.path, "/*")
	return path, open
}

// scoped reports whether the route belongs to a datacenter, so that requests which name another
// datacenter or namespace must be rejected.
func (rt *route) scoped() bool { return rt.params.has(paramDC) }

// routes returns all routes. A wildcard matches the rest of the path, including slashes. newEngine
// also registers each such path without the wildcard, for the empty key or name.
func routes() []route {
	const (
		get, put, post, del = nethttp.MethodGet, nethttp.MethodPut, nethttp.MethodPost, nethttp.MethodDelete
	)
	everywhere, reads := paramsEverywhere, paramsEverywhere|paramsOfReads
	blocking := everywhere | set(paramIndex, paramWait)
	getKey := reads | set(paramRecurse, paramKeys, paramCount, paramSeparator, paramRaw, paramRev, paramLimit, paramAfter, paramSession, paramHeld)
	search := reads | set(paramQ, paramIn, paramMatch, paramSeparator, paramRev, paramLimit, paramAfter, paramHeld)
	writes := everywhere | paramsOfWaits
	putKey := writes | set(paramCAS, paramFlags, paramAcquire, paramRelease, paramStrict, paramTTL, paramIncr, paramMin, paramMax, paramRenew)
	deleteKey := writes | set(paramCAS, paramRecurse, paramStrict)
	txn := reads&^set(paramIndex) | set(paramAwait, paramJournaled) // a transaction does not block
	exports := reads | set(paramRev, paramPartial, paramHeld)
	changes := reads | set(paramFrom, paramTo, paramLimit)
	feed := changes | set(paramStream, paramInit, paramHeld)
	current := everywhere | paramsOfConsistency
	return withOptions(slices.Concat(aclRoutes(everywhere, reads, writes), backupRoutes(), sitePolicyRoutes(everywhere), quotaRoutes(everywhere), jobRoutes(everywhere), []route{
		{method: get, path: keyPath + "*key", params: getKey, handle: (*Server).getKey, rule: ruleData, edge: true, fast: true},
		{method: put, path: keyPath + "*key", params: putKey, handle: (*Server).putKey, rule: ruleData, edge: true, fast: true},
		{method: del, path: keyPath + "*key", params: deleteKey, handle: (*Server).deleteKey, rule: ruleData, edge: true, fast: true},

		{method: put, path: "/v1/txn", params: txn, handle: (*Server).putTxn, rule: ruleData, edge: true},
		{method: post, path: "/v1/journaled/*prefix", params: everywhere, handle: (*Server).postJournaled, rule: ruleData, edge: true},
		{method: put, path: "/v1/copy", params: writes, handle: (*Server).putCopy, rule: ruleData, edge: true},
		{method: put, path: "/v1/move", params: writes, handle: (*Server).putMove, rule: ruleData, edge: true},

		{method: get, path: "/v1/search/*prefix", params: search, handle: (*Server).getSearch, rule: ruleData, edge: true},
		{method: post, path: "/v1/syntax/yaml", params: everywhere, handle: (*Server).postYAML, rule: ruleToken, edge: true},

		{method: get, path: "/v1/locks/*prefix", params: reads | set(paramHeld), handle: (*Server).getLocks, rule: ruleData, edge: true},
		{method: put, path: "/v1/lock/*key", params: everywhere | set(paramSession, paramWait, paramKeep), handle: (*Server).putLock, rule: ruleData, edge: true},
		{method: del, path: "/v1/lock/*key", params: everywhere | set(paramSession), handle: (*Server).deleteLock, rule: ruleData, edge: true},
		{method: del, path: "/v1/lock-queue/*key", params: everywhere | set(paramSession), handle: (*Server).deleteWaiter, rule: ruleData, edge: true},
		{method: put, path: "/v1/session/create", params: writes, handle: (*Server).createSession, rule: ruleData, edge: true},
		{method: put, path: "/v1/session/destroy/*id", params: writes, handle: (*Server).destroySession, rule: ruleData, edge: true},
		{method: put, path: "/v1/session/revoke/*id", params: writes, handle: (*Server).revokeSession, rule: ruleData, edge: true},
		{method: put, path: "/v1/session/renew/*id", params: everywhere, handle: (*Server).renewSession, rule: ruleData, edge: true},
		{method: get, path: "/v1/session/info/*id", params: reads, handle: (*Server).getSession, rule: ruleData, edge: true},
		{method: get, path: "/v1/session/list", params: reads, handle: (*Server).getSessions, rule: ruleData, edge: true},
		{method: get, path: "/v1/session/node/*name", params: reads, handle: (*Server).getNodeSessions, rule: ruleData, edge: true},

		{method: get, path: "/v1/bulk/*prefix", params: exports, handle: (*Server).getBulk, rule: ruleData, edge: true},
		{method: put, path: "/v1/bulk/*prefix", params: writes, handle: (*Server).putBulk, rule: ruleData, edge: true},

		{method: get, path: "/v1/history/*key", params: changes | set(paramIn, paramRecurse), handle: (*Server).getHistory, rule: ruleData, edge: true},
		{method: get, path: "/v1/changes/*prefix", params: feed, handle: (*Server).getChanges, rule: ruleData, edge: true},

		{method: get, path: "/v1/status/leader", params: everywhere, handle: (*Server).getLeader, rule: ruleOpen, edge: true},
		{method: get, path: "/v1/status/peers", params: everywhere, handle: (*Server).getPeers, rule: ruleOpen, edge: true},
		{method: get, path: "/v1/agent/self", params: everywhere, handle: (*Server).getSelf, rule: ruleAgentRead, edge: true},
		{method: get, path: "/v1/agent/traffic", params: everywhere, handle: (*Server).getTraffic, rule: ruleAgentRead, edge: true},
		{method: get, path: "/v1/agent/members", params: everywhere, handle: (*Server).getMembers, rule: ruleToken, edge: true},
		{method: get, path: "/v1/catalog/datacenters", params: everywhere, handle: (*Server).getDatacenters, rule: ruleOpen, edge: true},
		{method: get, path: "/v1/operator/raft/configuration", params: reads, handle: (*Server).getRaftConfiguration, rule: ruleOperatorRead, edge: true},
		{method: del, path: "/v1/operator/raft/peer", params: everywhere | set(paramID, paramAddress), handle: (*Server).deleteRaftPeer, rule: ruleOperatorWrite},
		{method: post, path: "/v1/operator/raft/transfer-leader", params: everywhere | set(paramID), handle: (*Server).transferLeader, rule: ruleOperatorWrite},
		{method: get, path: lostSecurityPath, params: current, handle: settingsHandler(getLostSecurity), rule: ruleOperatorRead},
		{method: del, path: lostSecurityPath, params: everywhere | set(paramCAS), handle: (*Server).acknowledgeLostSecurity, rule: ruleOperatorWrite},
		{method: post, path: "/v1/operator/lock-pause", params: everywhere, handle: (*Server).setLockPause, rule: ruleOperatorWrite},
		{method: post, path: "/v1/operator/advance-revision", params: everywhere | set(paramAfter), handle: (*Server).advanceRevision, rule: ruleOperatorWrite},
		{method: post, path: "/v1/operator/promote-site", params: everywhere | set(paramSite, paramConfirm, paramForce), handle: (*Server).promoteSite, rule: ruleOperatorWrite},
		{method: get, path: "/v1/operator/autopilot/configuration", params: reads, handle: settingsHandler(readAutopilot), rule: ruleOperatorRead},
		{method: put, path: "/v1/operator/autopilot/configuration", params: everywhere | set(paramCAS), handle: (*Server).putAutopilot, rule: ruleOperatorWrite},
		{method: get, path: "/v1/operator/autopilot/health", params: everywhere, handle: (*Server).getAutopilotHealth, rule: ruleOperatorRead, edge: true},
		{method: get, path: "/v1/operator/autopilot/state", params: everywhere, handle: (*Server).getAutopilotState, rule: ruleOperatorRead},
		{method: get, path: "/v1/operator/tls", params: current, handle: settingsHandler(readTLS), rule: ruleOperatorRead},
		{method: get, path: aclModePath, params: current, handle: settingsHandler(getACLMode), rule: ruleToken, edge: true},
		{method: put, path: aclModePath, params: everywhere, handle: (*Server).putACLMode, rule: ruleACLWrite},
		{method: put, path: "/v1/operator/tls", params: everywhere, handle: (*Server).putTLS, rule: ruleOperatorWrite},
		{method: get, path: readmissionsPath, params: current, handle: settingsHandler(listReadmissions), rule: ruleOperatorRead},
		{method: put, path: readmissionsPath, params: everywhere, handle: lockoutHandler(putReadmission), rule: ruleOperatorWrite},
		{method: del, path: readmissionsPath + "/*name", params: everywhere, handle: lockoutHandler(deleteReadmission), rule: ruleOperatorWrite},
		{method: get, path: lockoutsPath, params: current, handle: settingsHandler(listLockouts), rule: ruleOperatorRead},
		{method: put, path: lockoutsPath, params: everywhere, handle: lockoutHandler(putLockout), rule: ruleOperatorWrite},
		{method: del, path: lockoutsPath + "/*name", params: everywhere, handle: lockoutHandler(deleteLockout), rule: ruleOperatorWrite},
		{method: get, path: joinTokensPath, params: current, handle: settingsHandler(listJoinTokens), rule: ruleOperatorRead},
		{method: put, path: joinTokensPath, params: everywhere, handle: lockoutHandler(putJoinToken), rule: ruleOperatorWrite},
		{method: del, path: joinTokensPath + "/*id", params: everywhere, handle: lockoutHandler(deleteJoinToken), rule: ruleOperatorWrite},
		{method: get, path: "/v1/snapshot", params: current, handle: (*Server).getSnapshot, rule: ruleACLWrite},
		{method: put, path: "/v1/snapshot", params: everywhere, handle: (*Server).putSnapshot, rule: ruleACLWrite},
		{method: get, path: "/v1/sites", params: blocking, handle: (*Server).getSites, rule: ruleToken, edge: true},
		{method: get, path: "/v1/sites/:name/applied", params: blocking, handle: (*Server).getApplied, rule: ruleToken, edge: true},
		{method: get, path: "/v1/usage", params: everywhere, handle: (*Server).getUsage, rule: ruleOperatorRead, edge: true},
		{method: get, path: "/v1/lag", params: everywhere, handle: (*Server).getLag, rule: ruleToken, edge: true},
		{method: get, path: "/v1/replica/status", params: everywhere, handle: (*Server).getReplicaStatus, rule: ruleAgentRead, edge: true},
		{method: put, path: "/v1/replica/pause", params: everywhere, handle: (*Server).pauseReplica, rule: ruleAgentWrite, edge: true},
		{method: put, path: "/v1/replica/resume", params: everywhere, handle: (*Server).resumeReplica, rule: ruleAgentWrite, edge: true},
		{method: get, path: "/v1/replicas", params: everywhere, handle: (*Server).getReplicas, rule: ruleToken, edge: true},
		{method: get, path: edgesPath, params: everywhere | set(paramSite, paramBehind), handle: (*Server).getEdges, rule: ruleToken, edge: true},
		{method: get, path: edgesPath + "/:name/status", params: everywhere, handle: (*Server).getEdgeStatus, rule: ruleEdgeRead},
		{method: get, path: edgesPath + "/:name/log", params: everywhere | set(paramLimit), handle: (*Server).getEdgeLog, rule: ruleEdgeRead},
		{method: get, path: edgesPath + "/:name/set-aside", params: everywhere, handle: (*Server).edgeSetAside, rule: ruleACLWrite},
		{method: get, path: edgesPath + "/:name/set-aside/:id", params: everywhere | set(paramFrom), handle: (*Server).edgeSetAside, rule: ruleACLWrite},
		{method: put, path: edgesPath + "/:name/set-aside/:id/delete", params: everywhere, handle: (*Server).edgeSetAside, rule: ruleACLWrite},
		{method: del, path: edgesPath + "/*name", params: everywhere, handle: (*Server).deleteEdge, rule: ruleOperatorWrite},
		{method: get, path: multiplex.Path, params: everywhere, handle: (*Server).getMultiplex, rule: ruleOpen, edge: true},
		{method: get, path: "/v1/openapi.json", handle: (*Server).getOpenAPI, rule: ruleOpen, edge: true},

		{method: get, path: "/healthz", handle: (*Server).getHealth, rule: ruleOpen, edge: true},
		{method: get, path: "/readyz", params: set(paramStrict), handle: (*Server).getReady, rule: ruleOpen, edge: true},
		{method: get, path: "/metrics", params: set(paramToken), handle: (*Server).getMetrics, rule: ruleAgentRead, edge: true},

		{method: get, path: "/", handle: (*Server).getRoot, rule: ruleOpen, edge: true},
		{method: get, path: "/ui/*file", handle: (*Server).getUI, rule: ruleOpen, edge: true},
	}))
}

// newEngine registers all routes with gin. It also adds the handlers of the routes that fastconn
// serves to the given map, by method. Redirects are off, because a client that follows one may turn
// its PUT into a GET.
func (s *Server) newEngine(fast map[string]fastconn.Handler) *gin.Engine {
	gin.SetMode(gin.ReleaseMode)
	e := gin.New()
	e.RedirectTrailingSlash = false
	e.RedirectFixedPath = false
	e.HandleMethodNotAllowed = true
	s.keyResponders = map[string]responder{}
	for _, rt := range routes() {
		rt.action = operatorActions[rt.method+" "+rt.path]
		respond := s.responder(rt)
		e.Handle(rt.method, rt.path, handler(respond))
		if rt.fast {
			s.keyResponders[rt.method] = respond
			fast[rt.method] = func(w *fastconn.Response, r *nethttp.Request) bool { return respond(w, r) }
		}
		if base, open := rt.base(); open {
			rt.path = base
			e.Handle(rt.method, base, handler(s.responder(rt)))
		}
	}
	e.NoRoute(handler(s.responder(route{path: "none", handle: (*Server).noRoute, rule: ruleOpen, edge: true})))
	e.NoMethod(handler(s.responder(route{path: "none", handle: (*Server).noMethod, rule: ruleOpen, edge: true})))
	return e
}

func (s *Server) noRoute(x *exchange) error {
	text := "Invalid path: " + x.r.URL.Path
	if !strings.HasPrefix(x.r.URL.Path, "/v1/") {
		text += " (API paths start with /v1/)"
	}
	return &problem{
		status: nethttp.StatusNotFound, code: codeUnknownPath,
		text: text, hint: "see /v1/openapi.json for all paths",
	}
}

// noMethod responds to OPTIONS, and rejects other methods that a path does not support. gin has
// already put the supported methods in the Allow header.
func (s *Server) noMethod(x *exchange) error {
	h := x.w.Header()
	methods := strings.Split(strings.ReplaceAll(h.Get("Allow"), " ", ""), ",")
	slices.Sort(methods)
	h["Allow"] = []string{"OPTIONS," + strings.Join(methods, ",")}
	if x.r.Method == nethttp.MethodOptions {
		return x.replyEmpty(nethttp.StatusOK)
	}
	return &problem{
		status: nethttp.StatusMethodNotAllowed, code: codeMethodNotAllowed,
		text: "method " + x.r.Method + " not allowed", hint: "use one of " + strings.Join(methods, ", "),
	}
}
