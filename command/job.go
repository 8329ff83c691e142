package command

import (
	"strings"
	"time"
)

// System is the make of a store.
type System string

// The systems that keys move between. The empty one is Holdfast.
const (
	SystemConsul System = "consul"
	SystemEtcd   System = "etcd"
)

// Endpoint is one side of a job: a prefix in some store.
type Endpoint struct {
	System System `json:",omitempty"`
	// Addresses are servers of the store, as http(s)://host:port. Without any it is the cluster that runs the job.
	Addresses []string `json:",omitempty"`
	Prefix    string
	// CA has the authorities of the servers in PEM; empty trusts those of the system. ServerName is what their
	// certificates must name, where that is not the host of the address.
	CA         string `json:",omitempty"`
	ServerName string `json:",omitempty"`
	// Credentials are given when a job is made or resumed, and never shown.
	Credentials Credentials `json:",omitzero"`
}

// Credentials are what a job shows to another store.
type Credentials struct {
	// Token is a token's secret, or for etcd USER:PASSWORD.
	Token string `json:",omitempty"`
	// Certificate and Key are a client certificate and its key in PEM.
	Certificate string `json:",omitempty"`
	Key         string `json:",omitempty"`
}

// JobRenewal replaces what a job uses to reach another store. Empty fields keep their values.
type JobRenewal struct {
	Credentials
	// CA and ServerName replace those of the store's Endpoint.
	CA         string `json:",omitempty"`
	ServerName string `json:",omitempty"`
	// OwnerCA replaces the CA of a forwarding mirror's Owner.
	OwnerCA string `json:",omitempty"`
}

// Local reports whether the endpoint is the cluster that runs the job.
func (e Endpoint) Local() bool { return len(e.Addresses) == 0 }

// String gives the endpoint as the command line takes it, such as https://a:8501,b:8501/app/.
func (e Endpoint) String() string {
	if e.Local() {
		return "here/" + e.Prefix
	}
	var scheme string
	hosts := make([]string, len(e.Addresses))
	for i, a := range e.Addresses {
		scheme, hosts[i], _ = strings.Cut(a, "://")
	}
	if e.System != "" {
		scheme = strings.TrimSuffix(string(e.System)+"+"+scheme, "+http")
	}
	return scheme + "://" + strings.Join(hosts, ",") + "/" + e.Prefix
}

// JobKind says what a job does.
type JobKind string

// The kinds of jobs.
const (
	JobSend    JobKind = "send"    // copies keys once
	JobMirror  JobKind = "mirror"  // keeps the target equal to the source
	JobCompare JobKind = "compare" // names what differs, and changes nothing
)

// SendMode says what a send does about keys that the target has, and with those that it has sent.
type SendMode string

// The modes of a send.
const (
	ModeKeep      SendMode = "keep"      // writes only keys that the target lacks
	ModeOverwrite SendMode = "overwrite" // also replaces those that differ
	ModeRepair    SendMode = "repair"    // also deletes those that the source lacks
	ModeMove      SendMode = "move"      // as keep, then deletes at the source what all targets have
)

// JobSpec is what a job is asked to do. Keys are named without the prefixes of the endpoints.
type JobSpec struct {
	// ID names the job; the cluster draws one when it is empty.
	ID   string
	Kind JobKind
	// Mode is that of a send, ModeKeep by default. A comparison with a mode previews such a send: it takes the fields of
	// a send, and reports each change that the send would make as OutcomeDifferent.
	Mode SendMode `json:",omitempty"`
	From Endpoint
	To   []Endpoint // only a send may have several
	// Except are prefixes that the job leaves alone, on both sides.
	Except []string `json:",omitempty"`

	// Keys restricts a send to these, and FirstRevision to those that changed from that revision on. LastRevision is
	// the revision whose state it sends; 0 is the newest.
	Keys          []string `json:",omitempty"`
	FirstRevision uint64   `json:",omitempty"`
	LastRevision  uint64   `json:",omitempty"`

	// Replace lets a mirror take over a target that has keys.
	Replace bool `json:",omitempty"`
	// Forward has the target of a mirror send writes to the owner. Owner is how it reaches the owner, and what it tells
	// clients; by default From, or the addresses that this cluster's voters advertise.
	Forward bool     `json:",omitempty"`
	Owner   Endpoint `json:",omitzero"`

	// Rate bounds the bytes per second on the job's connections; 0 is no bound.
	Rate int64 `json:",omitempty"`
	// Reason is kept in history with what the job changes.
	Reason string `json:",omitempty"`
}

// IsPreview reports whether the job is a comparison that previews a send.
func (s *JobSpec) IsPreview() bool { return s.Kind == JobCompare && s.Mode != "" }

// JobState says how far a job is.
type JobState string

// The states of a job.
const (
	JobPending   JobState = "pending"   // no node runs it yet
	JobRunning   JobState = "running"   // it compares and copies
	JobFollowing JobState = "following" // a mirror passes changes on
	JobSwitching JobState = "switching" // a mirror ends as soon as both sides are equal
	JobWaiting   JobState = "waiting"   // Problem says for what; it keeps trying
	JobPaused    JobState = "paused"
	JobDone      JobState = "done"
	JobFailed    JobState = "failed" // Problem says why
)

// Over reports whether the job does nothing more unless it is resumed.
func (s JobState) Over() bool { return s == JobDone || s == JobFailed }

// Job is a job as it stands.
type Job struct {
	JobSpec
	Created time.Time
	JobProgress
}

// JobProgress is what the node that runs a job reports.
type JobProgress struct {
	State JobState
	Node  string `json:",omitempty"`
	// Run names this run of the job. After a pause, and at another node, a new run counts from zero, and finds equal
	// what earlier ones have sent.
	Run     string `json:",omitempty"`
	Problem string `json:",omitempty"`
	Counts  JobCounts
	Seconds float64    // that the run has taken
	Lag     *MirrorLag `json:",omitempty"`
	// Notes say what has no counterpart at the target, and why a mirror last compared all keys.
	Notes []string `json:",omitempty"`
}

// JobCounts counts keys by their outcome, once for each target.
type JobCounts struct {
	Equal, Sent, Deleted, Moved            uint64
	Different, Conflicts, Refused, Missing uint64
	// Bytes are those of the keys and values sent, WireBytes all on the job's connections in both directions.
	Bytes, WireBytes uint64
}

// Unsettled counts the keys that are not equal on both sides.
func (c JobCounts) Unsettled() uint64 { return c.Different + c.Conflicts + c.Refused + c.Missing }

// MirrorLag says how far the target of a mirror is behind.
type MirrorLag struct {
	// Revision is the source's revision that the target shows.
	Revision uint64
	// Changes counts those that the target lacks; -1 when that is not known.
	Changes int64
	// Seconds is the time since the target was last known to have all; 0 when it has.
	Seconds float64
}

// Outcome is what a job did about a key.
type Outcome string

// The outcomes. Keys that are equal have none.
const (
	OutcomeSent      Outcome = "sent"
	OutcomeDeleted   Outcome = "deleted"   // at the target
	OutcomeMoved     Outcome = "moved"     // deleted at the source
	OutcomeDifferent Outcome = "different" // found by a comparison
	OutcomeConflict  Outcome = "conflict"  // left as it is, since somebody else has written it
	OutcomeRefused   Outcome = "refused"
	OutcomeMissing   Outcome = "missing" // listed, and not at the source
)

// KeyResult is what a job did about one key at one target.
type KeyResult struct {
	Key     string // without the prefix
	Target  int    `json:",omitempty"` // index into To
	Outcome Outcome
	Detail  string `json:",omitempty"`
	// From and To are what the two sides of a difference or conflict have; nil for one that lacks the key.
	From *KeyVersion `json:",omitempty"`
	To   *KeyVersion `json:",omitempty"`
}

// Plain reports whether the result is a success about which there is nothing to say.
func (r *KeyResult) Plain() bool {
	return r.Detail == "" && (r.Outcome == OutcomeSent || r.Outcome == OutcomeDeleted || r.Outcome == OutcomeMoved)
}

// KeyVersion describes a key on one side.
type KeyVersion struct {
	Index, Size, Flags uint64
	Time               time.Time `json:",omitzero"` // when it was first written, where the store knows that
}

// JobResults is a page of the results of a run.
type JobResults struct {
	Results []KeyResult
	// Next is where the following page begins.
	Next string
	// Omitted counts the results that the node had no room for.
	Omitted uint64 `json:",omitempty"`
}
