package command

import "time"

// SiteState says what a site, or one program at a site, has done with a version of its keys.
type SiteState string

// A program reports SiteApplied or SiteFailed, and SiteSilent when it stops. The cluster determines the other states.
const (
	SiteApplied SiteState = "applied"
	SiteFailed  SiteState = "failed"
	// SiteSilent means that there is no current report.
	SiteSilent SiteState = "silent"
	// SiteOffline means that none of the site's nodes is in contact with the cluster.
	SiteOffline SiteState = "offline"
	// SiteAlreadyFailing means that a site fails with a rollout's version, but was not healthy before it either.
	SiteAlreadyFailing SiteState = "already-failing"
	// SitePending means that a rollout has not reached the site.
	SitePending SiteState = "pending"
	// SiteRolledBack means that a rollout has restored the site's previous version.
	SiteRolledBack SiteState = "rolled-back"
)

// MaxReportReason is the length in bytes at which the reason of a report is cut off.
const MaxReportReason = 1024

// InstanceSeparator separates a program from its host in the name of a report, as in "till @host-1".
const InstanceSeparator = " @"

// Report is a program's statement about the keys that it has read under a prefix.
type Report struct {
	// Name distinguishes the programs that report on one prefix at a site. Each instance of a program adds
	// InstanceSeparator and its host name, which may change during a rollout.
	Name string `json:",omitempty"`
	// Index is the X-Consul-Index of the read.
	Index  uint64
	State  SiteState
	Reason string `json:",omitempty"`
	// TTL, such as "30s", is the time within which the program will repeat the report. Without it, the
	// report holds for as long as the node that received it runs.
	TTL string `json:",omitempty"`
}

// ReportReceipt is the response to a Report.
type ReportReceipt struct {
	// Site is the site for which the report counts.
	Site string
	// Delivered is false if the node has yet to pass the report on to the leader.
	Delivered bool
}

// SiteReport is a Report as the leader knows it. Its state is SiteSilent if it is no longer current.
type SiteReport struct {
	Site, Node, Prefix string
	Report
	// Age is an upper bound on the time since the report was last known to hold.
	Age time.Duration
	// Known is the time since the leader first heard from this sender. It is set only on the leader.
	Known time.Duration `json:"-"`
	// Partial is set if the sender's token may not read all keys under Prefix. It is set only on the leader.
	Partial bool `json:"-"`
	// Recurring is set if a program without a TTL has reported more than once, and is expected to do so again.
	Recurring bool `json:",omitempty"`
	// FailedIndex and Failure are the index and the reason of the program's latest failure, if any. They
	// remain when it reports a success or falls silent.
	FailedIndex uint64 `json:",omitempty"`
	Failure     string `json:",omitempty"`
}
