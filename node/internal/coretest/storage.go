package coretest

import (
	"sync"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/internal/nodestatus"
	"github.com/holdfast-db/holdfast/internal/peerproto"
	"github.com/holdfast-db/holdfast/internal/recovery/epochs"
)

// Disk is a core.Disk whose status the test sets.
type Disk struct {
	Status   Value[nodestatus.Disk]
	ProbeErr Value[error]
}

func (d *Disk) Look() nodestatus.Disk { return d.Status.Get() }
func (d *Disk) Probe() error          { return d.ProbeErr.Get() }

// Logs is a Raft log in memory. It implements core.Logs.
type Logs struct {
	*raft.InmemStore
	peers Map[string, peerproto.PeerSeen]
}

// EntryBytes is the size that Logs reports for every entry.
const EntryBytes = 1 << 10

func (l *Logs) Room() error                          { return nil }
func (l *Logs) ReleaseSpace() error                  { return nil }
func (l *Logs) EntryBytes() uint64                   { return EntryBytes }
func (l *Logs) Bytes(after, last uint64) uint64      { return (last - min(after, last)) * EntryBytes }
func (l *Logs) Peers() map[string]peerproto.PeerSeen { return l.peers.All() }

func (l *Logs) SetPeer(id string, seen peerproto.PeerSeen) error {
	l.peers.Set(id, seen)
	return nil
}

func (l *Logs) Bounds() (first, last uint64, err error) {
	first, _ = l.FirstIndex()
	last, err = l.LastIndex()
	return first, last, err
}

func (l *Logs) Reset() error {
	first, last, _ := l.Bounds()
	if last == 0 {
		return nil
	}
	return l.DeleteRange(first, last)
}

func (l *Logs) EntryTerm(index uint64) (term uint64, ok bool) {
	var entry raft.Log
	err := l.GetLog(index, &entry)
	return entry.Term, err == nil
}

// Identity is a core.Identity in memory.
type Identity struct {
	// Err, if set, makes every setter fail without effect.
	Err Value[error]
	// Outdated is the argument of SetOutdated, or nil.
	Outdated Value[*nodestatus.Outdated]

	paused      Value[bool]
	predecessor Value[nodestatus.Predecessor]
	diverged    Value[uint64]
	promotion   Value[*epochs.Promotion]
	claim       Value[epochs.EpochClaim]
	forks       Value[[]epochs.Fork]

	mu      sync.Mutex // guards the fields below
	cluster string
	epoch   uint64
}

func save[T any](i *Identity, field *Value[T], v T) error {
	err := i.Err.Get()
	if err == nil {
		field.Set(v)
	}
	return err
}

func (i *Identity) Paused() bool                        { return i.paused.Get() }
func (i *Identity) Predecessor() nodestatus.Predecessor { return i.predecessor.Get() }
func (i *Identity) Diverged() uint64                    { return i.diverged.Get() }
func (i *Identity) Promotion() *epochs.Promotion        { return i.promotion.Get() }
func (i *Identity) Claim() epochs.EpochClaim            { return i.claim.Get() }
func (i *Identity) Forks() []epochs.Fork                { return i.forks.Get() }

func (i *Identity) SetPaused(paused bool) error                   { return save(i, &i.paused, paused) }
func (i *Identity) SetOutdated(o nodestatus.Outdated) error       { return save(i, &i.Outdated, &o) }
func (i *Identity) SetPredecessor(p nodestatus.Predecessor) error { return save(i, &i.predecessor, p) }
func (i *Identity) SetDiverged(revision uint64) error             { return save(i, &i.diverged, revision) }
func (i *Identity) SetPromotion(p *epochs.Promotion) error        { return save(i, &i.promotion, p) }
func (i *Identity) SetClaim(c epochs.EpochClaim) error            { return save(i, &i.claim, c) }
func (i *Identity) SetForks(forks []epochs.Fork) error            { return save(i, &i.forks, forks) }

func (i *Identity) Cluster() (id string, epoch uint64) {
	i.mu.Lock()
	defer i.mu.Unlock()
	return i.cluster, i.epoch
}

func (i *Identity) SetCluster(id string, epoch uint64) error {
	i.mu.Lock()
	defer i.mu.Unlock()
	err := i.Err.Get()
	if err == nil {
		i.cluster, i.epoch = id, epoch
	}
	return err
}

func (i *Identity) EnterEpoch(epoch uint64, _ bool) error {
	id, _ := i.Cluster()
	if err := i.SetCluster(id, epoch); err != nil {
		return err
	}
	return i.SetPromotion(nil)
}

// AdvancePeers implements core.Logs.
func (l *Logs) AdvancePeers(indexes map[string]uint64) error {
	for id, index := range indexes {
		seen := l.Peers()[id]
		seen.LastIndex = max(seen.LastIndex, index)
		if err := l.SetPeer(id, seen); err != nil {
			return err
		}
	}
	return nil
}
