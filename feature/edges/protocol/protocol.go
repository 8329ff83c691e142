package protocol

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/edgeinfo"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
	"github.com/holdfast-db/holdfast/store/edgedb"
)

// These are the calls that an edge makes to its upstream. The numbers are part of the protocol.
// Each comment has the form "request -> response". Frequent and large messages have binary
// encodings, and the others are JSON.
const (
	MethodGreet    uint8 = 1  // Greeting -> Welcome
	MethodBegin    uint8 = 2  // FollowStart -> Plan
	MethodFetch    uint8 = 3  // FetchRequest -> Update
	MethodHashes   uint8 = 4  // RangeRequest -> compaction point, one hash per range
	MethodVersions uint8 = 5  // RangeRequest -> versionsPage
	MethodConfirm  uint8 = 6  // nothing -> revision of a consistent read
	MethodPropose  uint8 = 7  // forwarded, encoded proposal -> encoded result
	MethodRenew    uint8 = 8  // forwarded, session ID -> Renewed
	MethodQuery    uint8 = 9  // Query -> its result
	MethodNudge    uint8 = 10 // nothing -> nothing; ends the pending or next fetch, so that the edge can send a new report
	MethodReport   uint8 = 11 // Report -> digest of the catalog, or nothing; for an edge that cannot fetch at the moment
	MethodNextPart uint8 = 12 // see unsentParts; for a versionsPage with a large value
	MethodReplay   uint8 = 13 // see session.replay
	MethodCatalog  uint8 = 20 // CatalogRequest -> CatalogPage; after a plan or an update with a gap

	MethodAwaitInquiry uint8 = 30 // nothing -> Inquiry, as soon as an operator makes one
	MethodAnswer       uint8 = 31 // Answer -> nothing
)

// Route describes how an upstream is connected to the cluster.
type Route struct {
	// Path names the upstream and the nodes above it. If Home is set, it ends with a member.
	Path []string
	Home bool `json:",omitempty"`
	// Fresh is set if that member has a recent freshness proof, and Leads if it is the leader.
	Fresh bool `json:",omitempty"`
	Leads bool `json:",omitempty"`
	// Leader is the ID of the leader, if the member knows it.
	Leader string `json:",omitempty"`
	Term   uint64 `json:",omitempty"`
	// RoundTrip is the round-trip time between the upstream and that member.
	RoundTrip time.Duration `json:",omitempty"`
	// FreshAsOf is set by a relay that has no freshness proof since its start. It is the wall-clock
	// time of its last one.
	FreshAsOf time.Time `json:",omitzero"`
}

// UnmarshalJSON implements json.Unmarshaler. It rejects a route that names no node.
func (r *Route) UnmarshalJSON(b []byte) error {
	type fields Route
	err := json.Unmarshal(b, (*fields)(r))
	if err == nil && len(r.Path) == 0 {
		err = errors.New("the route is empty")
	}
	return err
}

// Greeting introduces an edge.
type Greeting struct {
	command.EdgeRecord
	Datacenter string
	// Protocol is the sender's protocol version.
	Protocol uint32 `json:"Level,omitempty"`
	// Process is as in edgeinfo.EdgeHost.
	Process string `json:",omitempty"`
}

// Welcome is an upstream's description of itself, from which an edge chooses whom to follow.
type Welcome struct {
	Route   Route
	Cluster command.Cluster
	// HasData is false for a relay that is still fetching its first copy.
	HasData bool
	Head    edgedb.Head
	// Copying is set if such a relay has begun to fetch that copy.
	Copying bool `json:",omitempty"`
	// Lacks holds the prefixes of the site that a relay has yet to fetch.
	Lacks command.Subset `json:",omitempty"`
	// Interrupted is set if a relay has a part of a transfer whose link to a member has broken.
	Interrupted bool `json:",omitempty"`
	// Backfilling is set if a member is still fetching history. No edge can synchronize with it until then.
	Backfilling bool `json:",omitempty"`
	// Protocol is the upstream's protocol version.
	Protocol uint32 `json:"Level,omitempty"`
	// Feeds is set if the upstream is a relay that other edges follow.
	Feeds bool `json:",omitempty"`
	// ProofAge is the age of the upstream's freshness proof, or negative if it has none.
	ProofAge time.Duration
	// Siblings lists the edges of the caller's site.
	Siblings []command.EdgeRecord
}

// FollowStart is where an edge stands when it begins to follow an upstream.
type FollowStart struct {
	Head    edgedb.Head
	Held    command.Subset
	Catalog uint64 // digest
	// Restrictions are those in the edge's catalog.
	Restrictions command.Restrictions `json:",omitzero"`
	// Synced is set if the edge has just carried out the plan that it got on this link.
	Synced bool `json:",omitempty"`
	// Doubt is set if the edge has found corruption or a difference, and wants to synchronize.
	Doubt bool `json:",omitempty"`
	// Resume identifies the changes after Head that the edge has received, but could not apply yet.
	Resume ResumePoint `json:",omitzero"`
	// Wait is how long the upstream may delay its plan while the edge's catalog is current.
	Wait   time.Duration `json:",omitempty"`
	Report Report
}

// Plan is the upstream's response to a position.
type Plan struct {
	// Catalog is an encoded update with the catalog, and no changes.
	Catalog []byte
	// Target, if it is set, is the head to which the edge must synchronize before it can fetch.
	Target *edgedb.Head `json:",omitempty"`
	// Lost is set if the edge has revisions that are not in the cluster's history.
	Lost bool `json:",omitempty"`
	// LostAfter, if it is set, is the last revision that the edge shares with the cluster. It can be set
	// without Lost, if that revision has been compacted.
	LostAfter uint64 `json:",omitempty"`
	// Subset, if it is set, is the part of the site's subset that a relay has so far.
	Subset command.Subset `json:",omitempty"`
	// HistoryFrom is set if a relay is still backfilling the history up to that revision.
	HistoryFrom uint64 `json:",omitempty"`
	// Later is set by a relay that has a newer catalog than the edge, but cannot feed it keys. The edge
	// applies the catalog, and sends its position again.
	Later bool `json:",omitempty"`
	// Resumes is set if the next update continues at FollowStart.Resume.
	Resumes bool `json:",omitempty"`
}

// Report is what an edge tells its upstream about itself and the edges that it feeds.
type Report struct {
	Problem string    `json:",omitempty"`
	Paused  bool      `json:",omitempty"`
	Fed     []FedEdge `json:",omitempty"`
	// Health is nil if the edge is older, or if it is paused and has already sent the same on this link.
	Health *command.NodeHealth `json:",omitempty"`
}

// FedEdge is a relay's report on an edge that it feeds, directly or through others.
type FedEdge struct {
	Name, ID, Upstream string
	// Behind is set if the edge lacks something that the relay has. Applied is then the revision up
	// to which it has all changes.
	Behind  bool   `json:",omitempty"`
	Applied uint64 `json:",omitempty"`
	Problem string `json:",omitempty"`
	Paused  bool   `json:",omitempty"`
	// Health is nil if the edge, or a relay in between, is older.
	Health *command.NodeHealth `json:",omitempty"`
	// Cloned is set while the relay sees two hosts with the edge's ID. The edge then counts as behind.
	Cloned bool `json:",omitempty"`
	// Host describes the edge's process, and Link is a random number that identifies its current link.
	Host edgeinfo.EdgeHost `json:",omitzero"`
	Link uint32            `json:",omitempty"`
	// TLS is set if that link uses TLS.
	TLS bool `json:",omitempty"`
	// AliveWithin, if it is not 0, is how long before this report the edge was certainly following on that link.
	AliveWithin time.Duration `json:",omitempty"`
}

// IsCatchingUp reports whether the edge is behind, and can be expected to change that soon.
func (e FedEdge) IsCatchingUp() bool { return e.Behind && !e.Paused && !e.Cloned }

// Renewed is the response to MethodRenew.
type Renewed struct {
	Session        command.Session
	CreateRevision uint64
}

// Query asks a member for information that an edge does not have.
type Query struct {
	Kind string
	Arg  string `json:",omitempty"`
}

// The kinds of queries, with their arguments and results.
const (
	QuerySites      = "sites"      // nothing -> []command.Site
	QueryReplicas   = "replicas"   // nothing -> []command.Replica
	QueryHealth     = "health"     // nothing -> nodestatus.Health
	QueryLag        = "lag"        // nothing -> nodestatus.LagHistory
	QueryTime       = "time"       // nothing -> the time on the leader's clock
	QueryEdges      = "edges"      // site pattern -> command.Edges
	QueryLogin      = "login"      // provenance.Login as JSON -> the leader's response
	QueryWitness    = "witness"    // command.Witness as JSON -> null
	QueryConditions = "conditions" // nothing -> command.Conditions
	QueryValidate   = "validate"   // Validation as JSON -> whether a schema may apply
	QuerySession    = "session"    // session ID -> null, or command.ErrOutsideSubset
	QueryRenaming   = "renaming"   // effect.Question as JSON -> []effect.Verdict

	QuerySendReports = "report"  // sitereport.Message as JSON -> sitereport.Response
	QueryListReports = "reports" // prefix -> []command.SiteReport
)

// FromJSON decodes the response to a call, unless the call has failed.
func FromJSON[T any](b []byte, err error) (v T, _ error) {
	if err != nil {
		return v, err
	}
	if err := json.Unmarshal(b, &v); err != nil {
		return v, fmt.Errorf("decode a message: %w", err)
	}
	return v, nil
}

// ToJSON encodes the result of a call, unless the call has failed.
func ToJSON[T any](v T, err error) ([]byte, error) {
	if err != nil {
		return nil, err
	}
	return json.Marshal(v)
}

// decodeList reads a count and that many items. It stops at the first failure, so a false count
// costs nothing.
func decodeList[T any](f *bytesutil.Fields, decode func(*bytesutil.Fields) T) (list []T) {
	for n := f.Uvarint(); n > 0 && !f.Failed(); n-- {
		list = append(list, decode(f))
	}
	return list
}

func decodeString(f *bytesutil.Fields) string { return string(f.Bytes()) }

// DecodeChanges reads changes until the end of f.
func DecodeChanges(f *bytesutil.Fields) (changes []command.Change) {
	for len(f.Left) > 0 && !f.Failed() {
		changes = append(changes, edgedb.DecodeChange(f))
	}
	return changes
}

// Lacking returns the prefixes of wanted that held does not cover.
func Lacking(wanted, held command.Subset) command.Subset {
	return slices.DeleteFunc(slices.Clone(wanted), held.Covers)
}

const (
	// RemoteWait is how long a fetch from a member waits for a change. It sets both the cost of an
	// idle site on the WAN and its staleness. SiblingWait applies within the site, where it decides how
	// soon a hanging relay is replaced.
	RemoteWait  = 4 * time.Second
	SiblingWait = time.Second
	// SilentAfter is the time without data after which an edge counts as unreachable. It is well
	// above the longest pause of a healthy edge.
	SilentAfter = 2 * RemoteWait
)

// CheckSameCluster repeats a check of the handshake, which passes if the upstream has no cluster yet. An edge
// that followed the upstream into another cluster would replace its data.
func CheckSameCluster(ofEdge, ofUpstream string) error {
	if ofEdge != "" && ofUpstream != "" && ofEdge != ofUpstream {
		return command.ErrWrongCluster.With("the edge is in cluster %s, and its upstream is in cluster %s", ofEdge, ofUpstream)
	}
	return nil
}

// maxWait limits how long a fetch may wait for a change.
const maxWait = 10 * time.Second

// Seconds converts a duration to seconds, rounded up to a millisecond.
func Seconds(d time.Duration) float64 {
	return float64((d + time.Millisecond - 1).Milliseconds()) / 1e3
}

// Validation is the argument of QueryValidate. The keys include the prefix.
type Validation struct {
	Prefix string
	Values []command.KV
}
