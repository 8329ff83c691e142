package agent

import (
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/docs"
	"github.com/holdfast-db/holdfast/http"
)

// newAPI creates the HTTP API of a member or an edge, whose tokens are read from view. The caller sets only
// the fields of c that depend on the role, and must have set r.monitor.
func (r *nodeRun) newAPI(n http.Node, view func() (command.View, error), c http.Config) *http.Server {
	c.Datacenter = r.cfg.Datacenter
	c.Version = r.cfg.Version
	c.MaxValue = int64(r.cfg.MaxValue)
	c.HTTP2 = r.cfg.HTTP2
	c.SessionTTLMin = r.cfg.SessionTTLMin
	c.OnceRetention = r.cfg.OnceRetention
	c.OnceBytes = r.cfg.OnceBytes
	c.Access = r.clientAccess()
	c.ACL = r.acl(view)
	c.Audit = auditLog(r.cfg.AuditLog)
	c.Conditions = r.monitor
	c.OpenAPI = docs.OpenAPI
	c.Tracer = r.host.Tracer
	c.Log = r.log.Named("http")
	api := http.New(c, n)
	http.AddMetrics(api, r.clock, clockMetrics)
	if r.certificates != nil {
		http.AddMetrics(api, func() *certificates { return r.certificates }, certificateMetrics)
	}
	return api
}
