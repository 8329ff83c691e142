package datadir

import (
	"crypto/rand"
	"encoding/hex"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/nodestatus"
	"github.com/holdfast-db/holdfast/internal/recovery/epochs"
	"github.com/holdfast-db/holdfast/internal/util/atomicfile"
	"github.com/holdfast-db/holdfast/internal/util/sumfile"
)

// The layouts of a data directory. A new number is used when older builds cannot use the directory.
const (
	// IdentityFormat is the layout of a member's directory.
	IdentityFormat = 1
	// EdgeFormat is the layout of an edge's directory, which older builds would take for that of a
	// member without data.
	EdgeFormat = 2
	// ACLFormat replaces both while Identity.ACLs is command.ACLsRequired. It is the newest layout.
	ACLFormat = 3
)

// Identity identifies a node and records what its data directory holds. It is created with the
// directory, and its ID never changes.
type Identity struct {
	// Format is the version of the directory's layout.
	Format int `json:"format"`
	// ID is the Raft server ID, which consists of the name and 16 random hex digits.
	ID   string `json:"id"`
	Name string `json:"name"`
	Site string `json:"site"`
	// Edge is set if the directory belongs to an edge. Of the fields below, an edge uses only Paused, ACLs and Starts.
	Edge bool `json:"edge,omitempty"`
	// ClusterID and Epoch identify the cluster that the node belongs to. They are zero until the
	// node has joined one.
	ClusterID string `json:"cluster_id,omitempty"`
	Epoch     uint64 `json:"epoch,omitempty"`
	// LogStore names the store that holds the Raft log. It is empty until OpenLogs has created one.
	// A log of the other kind in the directory is a leftover.
	LogStore string `json:"log_store,omitempty"`
	// Paused is set if an operator has paused replication to this node.
	Paused bool `json:"paused,omitempty"`
	// ACLs tells the next start whether ACLs were required or ignored; see command.ACLNote. It may be empty.
	ACLs command.ACLNote `json:"acls,omitempty"`
	// Starts counts how often the directory has been opened.
	Starts uint64 `json:"starts"`
	// HasState and HasMarker are set once the state file and the commit marker have existed. From
	// then on, a missing file means that data was lost.
	HasState  bool `json:"has_state,omitempty"`
	HasMarker bool `json:"has_marker,omitempty"`
	// Promotion is an operator's request that this node become the first voter of a new home site,
	// or nil.
	Promotion *epochs.Promotion `json:"promotion,omitempty"`
	// Claim is the claim that the node has last granted to the seed of another promotion.
	Claim epochs.EpochClaim `json:"claim,omitzero"`
	// Promoted is set if the node became a voter by such a promotion. It overrides the configured
	// role until the node has once been started as a voter.
	Promoted bool `json:"promoted,omitempty"`
	// Forks lists where each later epoch began. It covers the epochs that were newer than the
	// node's own when the node learned of them.
	Forks []epochs.Fork `json:"forks,omitempty"`
	// Outdated is the reason why the directory no longer belongs to a member, or nil if it still
	// does.
	Outdated *nodestatus.Outdated `json:"outdated,omitempty"`
	// Predecessor is recorded by a voter, and cleared when it starts with --strict=false.
	Predecessor nodestatus.Predecessor `json:"predecessor,omitzero"`
	// Emptied is set while Empty removes the directory's contents. By then, any changes that the
	// cluster never saw have been saved to a file by store.State.SetAside.
	Emptied bool `json:"emptied,omitempty"`
}

// NewIdentity returns the identity for a new node. Nothing is written until Open.
func NewIdentity(name, site string) Identity {
	var random [8]byte
	rand.Read(random[:]) // never fails; see crypto/rand
	return Identity{
		Format: IdentityFormat,
		ID:     name + "-" + hex.EncodeToString(random[:]),
		Name:   name,
		Site:   site,
	}
}

// NewEdgeIdentity is like NewIdentity, but for an edge.
func NewEdgeIdentity(name, site string) Identity {
	id := NewIdentity(name, site)
	id.Format, id.Edge = EdgeFormat, true
	return id
}

func encodeIdentity(id Identity) ([]byte, error) {
	compact, err := json.Marshal(id)
	if err != nil {
		return nil, err
	}
	return sumfile.Identity.Seal(compact), nil
}

// decodeIdentity is the inverse of encodeIdentity. It does not check the format number, because a
// newer format is not corruption.
func decodeIdentity(b []byte) (Identity, error) {
	compact, err := sumfile.Identity.Open(b)
	if err != nil {
		return Identity{}, err
	}
	var id Identity
	if err := json.Unmarshal(compact, &id); err != nil {
		return Identity{}, err
	}
	if id.ID == "" {
		return Identity{}, errors.New("contains no node ID")
	}
	return id, nil
}

// spareIdentityFile is an edge's second copy of its identity. A member has none, because an outdated
// copy could make it forget a promise, whereas an edge promises nothing.
const spareIdentityFile = "identity.spare"

// ReadIdentity reads and verifies the identity file in dir. If an edge's is missing or corrupt, it
// reads the spare copy.
func ReadIdentity(dir string) (Identity, error) {
	id, err := readIdentityFile(filepath.Join(dir, IdentityFile))
	if err != nil && !errors.Is(err, os.ErrPermission) {
		if spare, err := readIdentityFile(filepath.Join(dir, spareIdentityFile)); err == nil && spare.Edge {
			return spare, nil
		}
	}
	return id, err
}

func readIdentityFile(name string) (Identity, error) {
	b, err := os.ReadFile(name)
	if err != nil {
		return Identity{}, err
	}
	return decodeIdentity(b)
}

// writeIdentity atomically and durably replaces identity.json, so that a crash leaves either the
// old or the new file. It calls step after each change on disk.
func writeIdentity(dir string, id Identity, step func(string) error) error {
	b, err := encodeIdentity(id)
	if err != nil {
		return err
	}
	write := func(file string) error {
		return atomicfile.WriteSteps(filepath.Join(dir, file), filepath.Join(dir, IdentityTmpFile), b, FileMode,
			func(name string) error { return step(name + " " + IdentityTmpFile) })
	}
	if err = write(IdentityFile); err == nil && id.Edge {
		_ = write(spareIdentityFile) // the next start tries again
	}
	return err
}

// Cluster returns the ID and the epoch of the node's cluster.
func (d *Dir) Cluster() (id string, epoch uint64) {
	v := d.Identity()
	return v.ClusterID, v.Epoch
}

// Promotion returns Identity.Promotion.
func (d *Dir) Promotion() *epochs.Promotion { return d.Identity().Promotion }

// Forks returns Identity.Forks.
func (d *Dir) Forks() []epochs.Fork { return d.Identity().Forks }

// Paused returns Identity.Paused.
func (d *Dir) Paused() bool { return d.Identity().Paused }
