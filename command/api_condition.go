package command

import "time"

// Severity is the urgency of a [Condition].
type Severity string

// The severities, most urgent first.
const (
	SeverityCritical Severity = "critical" // requests fail, or data is in danger
	SeverityWarning  Severity = "warning"  // needs an operator, but not at once
	SeverityNote     Severity = "note"     // may be intended; the cluster still counts as healthy
)

// Condition is one problem of a cluster.
type Condition struct {
	// Code identifies the kind of problem, and never changes. All texts are for people, and may change.
	Code     string
	Severity Severity
	// Subject names the affected node, site, prefix, journal or job, or is "cluster".
	Subject string
	// Node and Site locate the subject, if it has a location.
	Node string `json:",omitempty"`
	Site string `json:",omitempty"`
	// Since is when the problem began, or else when the reporting node first noticed it.
	Since time.Time `json:",omitzero"`
	// Summary and Remedy are the same for all conditions with this Code. Cause describes this one.
	Summary string `json:",omitempty"`
	Cause   string `json:",omitempty"`
	Remedy  string `json:",omitempty"`
}

// Diagnostics is the status and the metrics of one member.
type Diagnostics struct {
	Replica ReplicaStatus
	// Metrics is in Prometheus's text format, and lacks the conditions.
	Metrics string
}

// Conditions is a node's account of the cluster's health.
type Conditions struct {
	// Conditions lists the most urgent problem first. It leaves out those that another one explains.
	Conditions []Condition
	// Node is the name of the responding node.
	Node string
	// Partial is set if that node did not get the leader's list, and reports only what it knows itself.
	Partial bool
}

// NodeHealth is a node's report on itself. Nodes below protocol version 9 make none.
type NodeHealth struct {
	Conditions []Condition `json:",omitempty"`
	// Safeguards and TLS are as in [ReplicaStatus]. The leader compares them between nodes.
	Safeguards map[string]bool `json:",omitempty"`
	TLS        *TLSState       `json:",omitempty"`
}
