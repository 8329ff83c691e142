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
	JoinTokenOutdated = declare(Kind{
		Code: "join_token_outdated", Severity: command.SeverityNote, Area: "certificates",
		Summary: "the unused join token becomes void when the old cluster secret is removed",
		Remedy:  "let the node join first, or give it a new token",
	})
	RotationUnfinished = declare(Kind{
		Code: "rotation_unfinished", Severity: command.SeverityWarning, Area: "certificates",
		Summary: "the node may still admit hosts that have a removed cluster secret",
		Remedy:  "remove the secret from the node's file if it has one; otherwise connect the node, upgrade it, or remove it from the cluster",
	})
	RotationFinished = declare(Kind{
		Code: "rotation_finished", Severity: command.SeverityNote, Area: "certificates",
		Summary: "the rotation is finished: every member and edge has reported that it no longer trusts the old CA",
		Remedy:  "replace any other copies of the old secret and CA; this note ends after a day",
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
