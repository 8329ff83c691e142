package edgedb

import (
	"slices"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store/internal/schema"
)

// State is an immutable description of a replica at one point in time.
type State struct {
	Head Head
	// Held is the set of keys whose versions the replica has.
	Held    command.Subset
	Catalog *Catalog
	// Generation increases with each Sync.Commit and Replica.Adopt. Within one generation, the
	// history only grows.
	Generation uint64

	served  command.Subset
	decoded *decodedCatalog
}

// Served returns the keys that views can read: those that are both held and in the catalog's subset.
func (s *State) Served() command.Subset { return s.served }

// Wanted returns the catalog's subset without decoding it again. The caller must not modify it.
func (s *State) Wanted() command.Subset { return s.decoded.subset }

// Cluster is like Catalog.Cluster, but does not decode the entry again.
func (s *State) Cluster() ClusterInfo {
	info := s.decoded.cluster
	info.Members, info.Forks = slices.Clone(info.Members), slices.Clone(info.Forks)
	return info
}

// epochs returns the member's rules for the jumps in the replica's own history. After a recovery, the
// catalog arrives before the keys. Until they follow, the revisions that its jump skips remain readable.
func (s *State) epochs() *schema.Meta {
	forks := s.decoded.cluster.Forks
	for len(forks) > 0 && forks[len(forks)-1].Begins > s.Head.Revision {
		forks = forks[:len(forks)-1]
	}
	return &schema.Meta{Forks: forks}
}

// decodedCatalog holds the entries of a catalog that reads need all the time.
type decodedCatalog struct {
	subset  command.Subset
	cluster ClusterInfo
	lost    gaps
}

func decodeCatalog(c *Catalog) *decodedCatalog {
	return &decodedCatalog{subset: c.Subset(), cluster: c.Cluster(), lost: c.losses()}
}

// snapshot is a State together with the commit that stores it.
type snapshot struct {
	State
	meta   meta
	reader *reader
	// replaced is closed when the snapshot is no longer the current one.
	replaced chan struct{}
}

// newSnapshot returns the snapshot of a commit. It takes over one reference to rd.
func newSnapshot(rd *reader, m meta, catalog *Catalog, decoded *decodedCatalog) *snapshot {
	return &snapshot{
		Head: m.head, Held: m.held, Catalog: catalog, Generation: m.generation,
		served: m.held.Intersect(decoded.subset), decoded: decoded,
		meta: m, reader: rd, replaced: make(chan struct{}),
	}
}

// withHead returns a snapshot of the same commit with another head. The caller must hold a reference
// to the reader of s.
func (s *snapshot) withHead(h Head) *snapshot {
	next := *s
	next.Head, next.meta.head, next.replaced = h, h, make(chan struct{})
	next.reader.acquire()
	return &next
}

// successor returns the head that follows that of s if the caller asks for h. History that has been
// compacted does not return, even if a new upstream retains more of it.
func (s *snapshot) successor(h Head) Head {
	if h.Oldest < s.Head.Oldest {
		h.Oldest, h.Buried = s.Head.Oldest, max(h.Buried, s.Head.Buried)
	}
	h.Oldest = min(h.Oldest, h.Revision)
	return s.deferred().settle(h)
}
