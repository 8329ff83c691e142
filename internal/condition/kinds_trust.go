package condition

import (
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// The kinds that concern the trust between nodes.
var (
	ReadmissionNeeded = declare(Kind{
		Code: "readmission_needed", Severity: command.SeverityCritical, Area: "certificates", Alert: "HoldfastNodeAwaitsReadmission", For: 5 * time.Minute,
		Summary: "nodes of the site cannot connect because of an expired certificate",
		Remedy:  "if you still control the hosts, run holdfast operator readmit --site SITE",
	})
	LockoutIneffective = declare(Kind{
		Code: "lockout_ineffective", Severity: command.SeverityCritical, Area: "certificates",
		Summary: "the host or site is locked out, but can still get in, because it held a cluster secret that is still trusted",
		Remedy:  "replace the secret on all nodes, without keeping the old one, and give the nodes that have no secret a new join token",
	})
	RotationPending = declare(Kind{
		Code: "rotation_pending", Severity: command.SeverityWarning, Area: "certificates",
		Summary: "some nodes have not reported the new CA, and may be cut off if the old cluster secret is removed",
		Remedy:  "unless the old secret was stolen, keep it as the second line until these nodes have the new CA",
	})
	RotationReady = declare(Kind{
		Code: "rotation_ready", Severity: command.SeverityNote, Area: "certificates",
		Summary: "all members and edges use the first secret's CA, but another secret is still trusted",
		Remedy:  "if the first line has the new secret, remove the other lines once clients and mirrors have its CA too",
	})
	CARetired = declare(Kind{
		Code: "ca_retired", Severity: command.SeverityCritical, Area: "certificates",
		Summary: command.RetiredCA,
		Remedy:  command.RetiredCARemedy,
	})
	LifetimesDiffer = declare(Kind{
		Code: "certificate_lifetimes_differ", Severity: command.SeverityWarning, Area: "certificates",
		Summary: "nodes issue certificates with different lifetimes, so any site may get the shortest",
		Remedy:  "give every node that has the cluster secret the same --tls-cert-lifetime",
	})
	LifetimeShort = declare(Kind{
		Code: "certificate_lifetime_short", Severity: command.SeverityNote, Area: "certificates",
		Summary: "a learner or an edge serves HTTPS with a certificate that may expire during an outage",
		Remedy:  "set --tls-cert-lifetime to more than your longest outage, such as 8760h",
	})
	TLSUnused = declare(Kind{
		Code: "tls_unused", Severity: command.SeverityWarning, Area: "certificates",
		Summary: "the node does not use TLS, although others do; unless TLS is required, any host that reaches a peer port can join and read all data",
		Remedy:  "restart the node with --tls, and check that holdfast operator tls then shows required",
	})
)
