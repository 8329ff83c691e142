package command

import (
	"encoding/json"
	"fmt"
	"slices"
)

// EdgeRecord is the cluster's record of an edge. An edge is not a member, so the record is a
// setting. It changes only when the edge first connects, changes its address or version,
// or is removed.
type EdgeRecord struct {
	// ID consists of the name and a random part that is generated with the data directory. It is
	// empty if the edge was removed.
	ID string `json:",omitempty"`
	// Name is unique among all members and edges.
	Name string
	Site string
	// Address is the host:port at which the other edges of the site reach this one, and HTTP is the
	// host:port for clients. Neither has to be reachable from outside the site.
	Address string `json:",omitempty"`
	HTTP    string `json:",omitempty"`
	// Version ends with the protocol version if that is 10 or higher, as in "1.0.0+protocol.10". Older relays
	// and leaders would drop a separate field.
	Version string `json:",omitempty"`
	// Barred holds the IDs of the removed edges that had this name. They cannot connect again.
	Barred []string `json:",omitempty"`
	// Replaced holds the IDs of the last edges that had this name before another took it over. One of them
	// may take it back, until the edge is removed.
	Replaced []string `json:",omitempty"`
}

// SameAs reports whether both records describe the same edge in the same way. It ignores Barred and Replaced.
func (r EdgeRecord) SameAs(o EdgeRecord) bool {
	sameEdge := r.ID == o.ID && r.Name == o.Name && r.Site == o.Site
	return sameEdge && r.Address == o.Address && r.HTTP == o.HTTP && r.Version == o.Version
}

// CheckRemoved returns ErrRemoved if id belongs to a removed edge that had the record's name.
func (r EdgeRecord) CheckRemoved(id string) error {
	if slices.Contains(r.Barred, id) {
		return ErrRemoved.With("%s", r.Name)
	}
	return nil
}

// ReadEdge returns the record for a name, including that of a removed edge. It returns the zero
// value if no edge ever had the name.
func ReadEdge(v View, name string) (r EdgeRecord, err error) {
	value, _, err := v.Setting(SettingsOfEdges + name)
	if err == nil && len(value) > 0 {
		if err = json.Unmarshal(value, &r); err != nil {
			err = fmt.Errorf("decode the record of edge %s: %w", name, err)
		}
	}
	return r, err
}

// The states of an edge.
const (
	// EdgeLevel means that the edge is connected and has caught up.
	EdgeLevel = ReplicaCaughtUp
	// EdgeCatchingUp means that the edge is connected, and is fetching changes or its subset.
	EdgeCatchingUp = ReplicaCatchingUp
	// EdgePaused means that the edge is connected, but an operator has paused its replication.
	EdgePaused = ReplicaPaused
	// EdgeUnreachable means that no member has a connection from the edge, directly or through
	// other edges.
	EdgeUnreachable = ReplicaUnreachable
)

// EdgeReport is what a member knows about an edge that it feeds or has fed, directly or through
// other edges.
type EdgeReport struct {
	ID string
	// State is EdgeLevel, EdgeCatchingUp, EdgePaused or EdgeUnreachable.
	State string
	// Upstream is the name of the node that feeds the edge, or that last fed it. It is a member or
	// another edge of the same site.
	Upstream string `json:",omitempty"`
	// Applied is a revision up to which the edge has every change that concerns it. It is 0 if no
	// such revision is known.
	Applied uint64
	// LastContact is the number of seconds since a member last heard from the edge, or -1 if no
	// running member has.
	LastContact float64
	// Staleness is an upper bound on the age of the edge's data in seconds, or -1 if it is unknown.
	Staleness float64
	// Problem describes a fault that the edge has reported, such as a disk that it cannot write.
	Problem string `json:",omitempty"`
	// Cloned is set while two running hosts use the edge's name or ID. Problem then
	// names them, and Applied and Staleness are unknown.
	Cloned bool `json:",omitempty"`
	// Level is the edge's protocol version. It is 0 for an edge below version 10.
	Level uint32 `json:",omitempty"`
	// TLS is set if the edge's last link is known to have used TLS.
	TLS bool `json:",omitempty"`
	// Health is the edge's last report on itself, or nil. Clients get it through /v1/conditions.
	Health *NodeHealth `json:",omitempty"`
}

// Connected reports whether a member has a connection from the edge, directly or through other edges.
func (r EdgeReport) Connected() bool { return r.State != EdgeUnreachable }

// Edge is the status of one edge, as /v1/edges returns it.
type Edge struct {
	Name, Site string
	// Labels are those of the edge's site.
	Labels Labels `json:",omitempty"`
	// Address, HTTP and Version are those of the edge's EdgeRecord. Version omits the protocol version.
	Address, HTTP, Version string
	// Outdated is set if a member runs a newer release than the edge.
	Outdated bool `json:",omitempty"`
	EdgeReport
}

// Edges is the status of the edges of some or all sites.
type Edges struct {
	// Edges is ordered by site and name.
	Edges []Edge
	// Revision is the revision of the node that has collected the reports.
	Revision uint64
	// Silent lists the members that could not be asked. The edges that they feed appear as
	// unreachable, although they may be up to date.
	Silent []string `json:",omitempty"`
}

// MarkCloned records that the edge is cloned. The progress of one host says nothing about the other, so
// it becomes unknown.
func (r *EdgeReport) MarkCloned(problem string) {
	r.Cloned, r.Problem, r.Applied, r.Staleness = true, problem, 0, -1
}
