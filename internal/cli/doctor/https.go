package doctor

import (
	"slices"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
	"github.com/holdfast-db/holdfast/internal/httpwire/route"
)

// diagnoseHTTPSOutage reports if the default lifetime of certificates limits the outage that a site
// survives. It adds a note, because a warning would fail doctor for a cluster that has always passed.
func (c Cluster) diagnoseHTTPSOutage(r reporter) {
	var unset []string
	for _, n := range c.Nodes {
		if tls := n.Replica.TLS; tls != nil && tls.DefaultLifetime {
			unset = append(unset, n.Name)
		}
	}
	if unset != nil && c.hasRemoteHTTPS() {
		const days = int(command.DefaultCertLifetime / (24 * time.Hour))
		r.at(cliutil.Some(unset, maxNamed)).add(Note, "certificates", "set --tls-cert-lifetime on these nodes to more than your longest outage, such as 8760h",
			"a learner or an edge serves HTTPS, and its clients fail once it has been cut off for %d days (%d if it runs an earlier release), because its certificate expires",
			days-days/command.EarlyRenewals, days/3)
	}
}

// hasRemoteHTTPS reports whether a learner or an edge is known to serve HTTPS with a certificate from another node.
func (c Cluster) hasRemoteHTTPS() bool {
	return slices.ContainsFunc(c.Edges.All, func(e command.Edge) bool { return route.Encrypted(e.HTTP) }) ||
		slices.ContainsFunc(c.Nodes, func(n Node) bool {
			s := n.Replica
			return s.TLS != nil && (s.TLS.IssuesForHTTPS || s.Mode == "learner" && s.Safeguards["https"] && s.TLS.Lifetime == "")
		})
}
