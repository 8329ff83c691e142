package store

import (
	"context"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
	"github.com/holdfast-db/holdfast/store/internal/schema"
	"github.com/holdfast-db/holdfast/store/internal/statefile"
	"github.com/holdfast-db/holdfast/store/internal/transfer"
)

// transfers holds the State's bookkeeping for sending and receiving state transfers.
type transfers struct {
	receiving sync.Mutex                     // held by ReceiveTransfer
	noSpace   atomic.Pointer[spaceFailure]   // nil unless the last transfer ran out of space
	ended     atomic.Pointer[time.Time]      // when ReceiveTransfer last returned; nil once its leftovers are gone
	worn      atomic.Pointer[time.Time]      // see addWear
	reduced   atomic.Pointer[transfer.Offer] // nil unless offered records were withdrawn since the last transfer

	feeds journalFeeds

	resumable   atomic.Bool // OpenState found a resume file, which has not been loaded yet
	resumeStale bool        // the resume file lacks pages, but could not be removed; guarded by receiving

	mu        sync.Mutex
	staged    *schema.Meta       // complete in incoming/, but not yet swapped in
	partial   *statefile.Builder // interrupted full transfer; nil while it is resumed
	spool     *spool             // interrupted delta; nil while it is resumed
	arriving  bool               // ReceiveTransfer is running
	stopPast  context.CancelFunc // interrupts the last call of Backfill
	announced *raft.SnapshotMeta // the Raft snapshot that Raft is about to restore

	// savedDelta is the state that the saved delta leads to, or nil if there is none. It is changed
	// only while State.flushing is held.
	savedDelta atomic.Pointer[durableState]

	holds    atomic.Int64 // number of holdCompaction calls not yet released
	dropping sync.Mutex   // held while records are being dropped

	rewriting sync.Mutex         // held by rewrite and Backfill
	past      *statefile.Builder // interrupted backfill; guarded by rewriting
	closing   sync.WaitGroup     // replaced files that views still use
}

// TransferRequest returns a request for a peer's WriteTransfer. It asks for the data that this state lacks,
// or for everything if full is set. After an interrupted transfer it asks for the rest, and the
// sender starts again if it cannot resume.
func (s *State) TransferRequest(full bool) []byte {
	s.loadResumeFile()
	ver := s.current.Load()
	m := &ver.meta
	req := transfer.Request{
		Format: schema.Format, Full: full, Cluster: m.Cluster.ID,
		Revision: m.Revision, Lineage: m.Lineage, Applied: m.Applied,
		Most:    s.cfg.MaxDelta,
		Own:     s.offer(),
		Defer:   !full && s.mayDeferBacklog(),
		NoLease: s.transfers.noSpace.Load() != nil,
		Present: s.cfg.PresentFirst && !full && (m.Revision == 0 || ver.file.Floor(m.Oldest) > m.Oldest),
	}
	if found := s.current.Load().file.Corruption.Ranges(); len(found) > 0 && !full {
		req.Repair = s.newRepairRequest()
		req.Full = req.Repair == nil
	}
	s.transfers.mu.Lock()
	defer s.transfers.mu.Unlock()
	if b := s.transfers.partial; b != nil {
		req.Resume = b.Resume()
		req.Resume.Received, _ = s.heldBefore(b)
	} else if sp := s.transfers.spool; sp != nil && !full && sp.through.rev > m.Revision {
		req.Revision, req.Lineage = sp.through.rev, sp.through.lineage
		req.Defer = false
	}
	return bytesutil.MustJSON(req)
}

// minStartupDelta is the size in memory below which the Raft log catches a node up as fast as a
// delta does.
const minStartupDelta = 8 << 20

// DeltaRequest is like TransferRequest, but the request can be answered only with a delta. That delta
// must be large enough to be faster than replaying the log, and small enough to fit into memory.
// DeltaRequest returns nil if the state is empty or corrupt, or has a transfer to resume.
func (s *State) DeltaRequest() []byte {
	ver := s.current.Load()
	m := &ver.meta
	if m.Revision == 0 || len(ver.file.Corruption.Ranges()) > 0 || s.transfers.resumable.Load() {
		return nil
	}
	return bytesutil.MustJSON(transfer.Request{
		Format: schema.Format, Cluster: m.Cluster.ID, Revision: m.Revision, Lineage: m.Lineage, Applied: m.Applied,
		Least: minStartupDelta, Most: s.maxDeltaMemory() / 8 * 7, // allow for changes made during the transfer
	})
}

func (s *State) newTransferReader(ctx context.Context, r io.Reader) *transfer.Reader {
	return transfer.NewReader(ctx, s.ctx.Done(), r)
}
