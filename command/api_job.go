package command

import (
	"cmp"
	"strings"
	"time"
)

// System is the kind of key-value store that an Endpoint refers to.
type System string

// The other systems that jobs can copy keys to and from. The empty System is Holdfast.
const (
	SystemConsul System = "consul"
	SystemEtcd   System = "etcd"
)

// Endpoint is the source or a target of a job: a key prefix in a store.
type Endpoint struct {
	System System `json:",omitempty"`
	// Addresses lists the store's servers as http(s)://host:port. If it is empty, the store is the
	// cluster that runs the job.
	Addresses []string `json:",omitempty"`
	Prefix    string
	// CA holds the CA certificates of the servers in PEM format. If it is empty, the system's CAs
	// are trusted. ServerName is the name that the servers' certificates must contain, if it
	// differs from the host in the address.
	CA         string `json:",omitempty"`
	ServerName string `json:",omitempty"`
	// Credentials are supplied when a job is created or resumed. The API never returns them.
	Credentials Credentials `json:",omitzero"`
}

// Credentials authenticate a job to another store.
type Credentials struct {
	// Token is the secret of an ACL token, or USER:PASSWORD for etcd.
	Token string `json:",omitempty"`
	// Certificate and Key are a client certificate and its private key in PEM format.
	Certificate string `json:",omitempty"`
	Key         string `json:",omitempty"`
}

// JobRenewal replaces the credentials and TLS settings that a job uses to connect to another store.
// An empty field leaves the current value unchanged.
type JobRenewal struct {
	Credentials
	// CA and ServerName replace the fields of the same names in the store's Endpoint.
	CA         string `json:",omitempty"`
	ServerName string `json:",omitempty"`
	// OwnerCA replaces the CA of a forwarding mirror's Owner.
	OwnerCA string `json:",omitempty"`
}

// Local reports whether the endpoint is the cluster that runs the job.
func (e Endpoint) Local() bool { return len(e.Addresses) == 0 }

// String returns the endpoint in the syntax of the command line, such as
// https://a:8501,b:8501/app/.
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

// JobKind is the type of a job.
type JobKind string

// The kinds of jobs.
const (
	JobSend    JobKind = "send"    // copies keys once
	JobMirror  JobKind = "mirror"  // keeps the target equal to the source
	JobCompare JobKind = "compare" // reports differences and changes nothing
)

// SendMode decides how a send job treats keys that already exist at the target, and whether it
// deletes keys from the source.
type SendMode string

// The modes of a send job.
const (
	ModeKeep      SendMode = "keep"      // writes only keys that the target lacks
	ModeOverwrite SendMode = "overwrite" // also replaces keys that differ
	ModeRepair    SendMode = "repair"    // also deletes keys that the source lacks
	ModeMove      SendMode = "move"      // like ModeKeep, then deletes from the source the keys that all targets have
)

// JobSpec describes a job, which copies or compares keys between stores. The keys in it are
// relative to the prefixes of the endpoints.
type JobSpec struct {
	// ID identifies the job. If it is empty, the cluster generates one.
	ID   string
	Kind JobKind
	// Mode is the mode of a send job, ModeKeep by default. Setting it on a compare job turns that
	// job into a preview of a send with this mode. The preview accepts the same fields as a send
	// job, and reports each change that the send would make as OutcomeDifferent.
	Mode SendMode `json:",omitempty"`
	From Endpoint
	To   []Endpoint // only a send job may have several targets
	// Except lists prefixes that the job ignores on both sides.
	Except []string `json:",omitempty"`

	// Keys restricts a send job to the listed keys. FirstRevision restricts it to keys that changed
	// at or after that revision. LastRevision is the revision whose state is sent, or 0 for the
	// current state.
	Keys          []string `json:",omitempty"`
	FirstRevision uint64   `json:",omitempty"`
	LastRevision  uint64   `json:",omitempty"`

	// Replace allows a mirror to take over a target that already has keys.
	Replace bool `json:",omitempty"`
	// AllowEmpty allows a repair, or a mirror with Replace, to delete all of the target's keys if the
	// source has none.
	AllowEmpty bool `json:",omitempty"`
	// AllowPermanent makes a send copy the keys that end with their session or lease, as permanent keys.
	AllowPermanent bool `json:",omitempty"`
	// Forward makes the target of a mirror forward writes to the source, which owns the keys. Owner
	// is the address at which the target reaches the source, and the target also reports it to
	// clients. Owner defaults to the From endpoint, or to the addresses that this cluster's voters
	// advertise.
	Forward bool     `json:",omitempty"`
	Owner   Endpoint `json:",omitzero"`

	// Rate limits the traffic on the job's connections, in bytes per second. 0 means no limit.
	Rate int64 `json:",omitempty"`
	// Reason is stored in history with each change that the job makes.
	Reason string `json:",omitempty"`
}

// IsPreview reports whether the job is a comparison that previews a send.
func (s *JobSpec) IsPreview() bool { return s.Kind == JobCompare && s.Mode != "" }

// DeletesAbsent reports whether the job deletes keys only because the source lacks them: all such keys, or those in Keys.
func (s *JobSpec) DeletesAbsent() bool {
	return s.Replace || (s.Kind == JobSend && s.Mode == ModeRepair && s.FirstRevision == 0)
}

// Prunes reports whether the job begins by deleting every key of the target that the source lacks.
func (s *JobSpec) Prunes() bool {
	return s.DeletesAbsent() && len(s.Keys) == 0
}

// JobState is the stage that a job is in.
type JobState string

// The states of a job.
const (
	JobPending   JobState = "pending"   // no node runs the job yet
	JobRunning   JobState = "running"   // the job compares and copies keys
	JobFollowing JobState = "following" // a mirror copies new changes as they happen
	JobSwitching JobState = "switching" // a mirror stops as soon as both sides are equal
	JobWaiting   JobState = "waiting"   // the job keeps retrying; Problem has the reason
	JobPaused    JobState = "paused"
	JobDone      JobState = "done"
	JobFailed    JobState = "failed" // Problem has the reason
)

// Over reports whether the job has finished or failed. Such a job does nothing more unless it is
// resumed.
func (s JobState) Over() bool { return s == JobDone || s == JobFailed }

// Job is the specification and the current progress of a job.
type Job struct {
	JobSpec
	Created time.Time
	// Unmatched lists the prefixes in Except under which no store has a key. It is set only in the response
	// that creates a preview.
	Unmatched []string `json:",omitempty"`
	// ACLModes has the ACL mode of the source and then of each target, or "" where it is unknown. It is set
	// only in the response that creates the job.
	ACLModes []ACLMode `json:",omitempty"`
	// Unjournaled lists the prefixes of a move's source whose writes would wait for no journal at a target. It is set
	// only in the response that creates the job or its preview.
	Unjournaled []string `json:",omitempty"`
	// Unvalidated is set in the response that creates a mirror if its target has a schema, which mirrors bypass.
	Unvalidated bool `json:",omitempty"`
	// Clusters identifies the source and then each target, as they were when the job was created.
	Clusters []string `json:",omitempty"`
	JobProgress
}

// JobProgress is the progress of a job, as reported by the node that runs it.
type JobProgress struct {
	State JobState
	Node  string `json:",omitempty"`
	// Run identifies the current run of the job. A new run starts after a pause or when another
	// node takes over. Each run starts its counts at zero, so keys that an earlier run has sent are
	// counted as already equal.
	Run     string `json:",omitempty"`
	Problem string `json:",omitempty"`
	Counts  JobCounts
	Seconds float64    // duration of the run so far
	Lag     *MirrorLag `json:",omitempty"`
	// Notes lists the features that the target cannot represent, and the reason why a mirror last
	// compared all keys.
	Notes []string `json:",omitempty"`
	// SourceGuarantees is set for a mirror.
	SourceGuarantees
}

// JobCounts counts keys by their outcome, once for each target.
type JobCounts struct {
	Equal, Sent, Deleted, Moved            uint64
	Different, Conflicts, Refused, Missing uint64
	Skipped                                uint64 `json:",omitempty"`
	// Bytes is the size of the keys and values that were sent. WireBytes is the total traffic on
	// the job's connections in both directions.
	Bytes, WireBytes uint64
}

// Unsettled returns the number of keys that are not equal on both sides.
func (c JobCounts) Unsettled() uint64 { return c.Different + c.Conflicts + c.Refused + c.Missing }

// MirrorLag describes how far the target of a mirror is behind the source.
type MirrorLag struct {
	// Revision is the revision of the source that the target reflects.
	Revision uint64
	// Changes is the number of changes that the target lacks, or -1 if it is unknown.
	Changes int64
	// Seconds is the time since the target was last known to be caught up. It is 0 while the target
	// is caught up.
	Seconds float64
}

// Outcome is the result of a job for one key.
type Outcome string

// The outcomes. A key that was already equal has no outcome.
const (
	OutcomeSent      Outcome = "sent"
	OutcomeDeleted   Outcome = "deleted"   // deleted at the target
	OutcomeMoved     Outcome = "moved"     // deleted at the source
	OutcomeDifferent Outcome = "different" // found by a comparison
	OutcomeConflict  Outcome = "conflict"  // left unchanged because another client wrote it
	OutcomeRefused   Outcome = "refused"
	OutcomeSkipped   Outcome = "skipped" // not copied, because it ends with its session
	OutcomeMissing   Outcome = "missing" // listed in JobSpec.Keys, but absent at the source
)

// KeyResult is the result of a job for one key at one target.
type KeyResult struct {
	Key     string // relative to the endpoint's prefix
	Target  int    `json:",omitempty"` // index into JobSpec.To
	Outcome Outcome
	Detail  string `json:",omitempty"`
	Reason  Reason `json:",omitempty"` // see Is
	// From and To describe the key at the source and at the target, for a difference or a conflict.
	// Each is nil if that side lacks the key.
	From *KeyVersion `json:",omitempty"`
	To   *KeyVersion `json:",omitempty"`
}

// Plain reports whether the result is a success without further details.
func (r *KeyResult) Plain() bool {
	return r.Detail == "" && (r.Outcome == OutcomeSent || r.Outcome == OutcomeDeleted || r.Outcome == OutcomeMoved)
}

// KeyVersion describes the state of a key at the source or the target.
type KeyVersion struct {
	Index, Size, Flags uint64
	TTL                string    `json:",omitempty"` // see FormatTTL
	Time               time.Time `json:",omitzero"`  // time of the original write, if the store knows it
}

// JobResults is one page of the results of a job's run.
type JobResults struct {
	Results []KeyResult
	// Next is the cursor for requesting the following page.
	Next string
	// Omitted is the number of results that the node had no room to keep.
	Omitted uint64 `json:",omitempty"`
}

// WritePurpose returns the purpose that the job's writes get. With it, the history of a move's target shows
// which keys have no other copy.
func (s *JobSpec) WritePurpose() Purpose {
	if s.Mode != ModeMove {
		return ""
	}
	return PurposeMove.Of(s.ID)
}

// WriteReason returns the reason that the job's writes get.
func (s *JobSpec) WriteReason() string {
	reason := strings.TrimSpace(string(s.Kind) + " " + s.ID)
	if s.Mode == ModeMove {
		reason += MoveReasonSuffix
	}
	return cmp.Or(s.Reason, reason)
}

// MirrorsFromHere reports whether j still copies the changes of this cluster's keys.
func (j *Job) MirrorsFromHere() bool {
	return j.Kind == JobMirror && j.State != JobDone && j.From.Local()
}

// Sends reports whether the job covers the source's key.
func (s *JobSpec) Sends(key string) bool {
	return Scope{Prefix: s.From.Prefix, Except: s.Except}.Contains(key)
}

// LeavesOut reports whether Except keeps the job from copying the source's key.
func (s *JobSpec) LeavesOut(key string) bool {
	return strings.HasPrefix(key, s.From.Prefix) && !s.Sends(key)
}

// Overwrites reports whether the job may replace or delete keys at its targets.
func (s *JobSpec) Overwrites() bool {
	return s.Prunes() || s.Mode == ModeOverwrite || s.Mode == ModeRepair
}

// Hidden replaces a name or a secret that the client may not read.
const Hidden = "<hidden>"
