package store

import (
	"fmt"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store/internal/schema"
	"github.com/holdfast-db/holdfast/store/internal/statefile"
	"github.com/holdfast-db/holdfast/store/internal/transfer"
)

// transferKind says which data a state transfer carries.
type transferKind uint8

const (
	sendFull    transferKind = iota // all keys and the retained history
	sendCurrent                     // all keys without their older history; see transfer_current.go
	sendPast                        // only that older history; see transfer_backfill.go
	sendDelta                       // the changes after the receiver's revision
	sendRepair                      // the receiver's corrupt ranges
)

// transferPlan is the sender's decision on a request. The flags of a request only say what the receiver
// accepts, and the sender reads them nowhere but in this file.
type transferPlan struct {
	kind transferKind
	// resume is the position at which an interrupted transfer continues, or nil.
	resume *transfer.Resume
	// held and own describe the records that the receiver has, which are left out; see transfer_reuse.go.
	held schema.Position
	own  transfer.Offer
	// shared is the revision up to which the receiver keeps its history, if it may defer a backlog.
	shared uint64
}

// hasPointers reports whether the stream has pointer pages. A receiver that reuses records derives them.
func (p *transferPlan) hasPointers() bool {
	if p.resume != nil {
		return !p.resume.NoPointers
	}
	return p.held.IsZero() && p.own.Before.IsZero()
}

// as returns the plan with the given kind.
func (p *transferPlan) as(kind transferKind) *transferPlan {
	p.kind = kind
	return p
}

// planTransfer chooses the response of version ver to a request. The first kind that is possible wins.
func (s *State) planTransfer(req *transfer.Request, ver *stateVersion, compaction schema.Local) (*transferPlan, error) {
	m, lineage := &ver.meta, command.Lineage(req.Lineage)
	switch {
	case req.Format > schema.Format:
		return nil, fmt.Errorf("the requesting node uses state format %d, which is newer than this version supports; upgrade this node", req.Format)
	case req.Cluster != "" && m.Cluster.ID != "" && req.Cluster != m.Cluster.ID:
		return nil, command.ErrWrongCluster.With("the request is from cluster %q, but this replica belongs to cluster %q", req.Cluster, m.Cluster.ID)
	case !req.Full && (req.Revision > m.Revision || req.Applied > m.Applied):
		return nil, command.ErrNotReady.With("this node is at revision %d (index %d), behind the requesting node at revision %d (index %d)",
			m.Revision, m.Applied, req.Revision, req.Applied)
	}
	p, interrupted := &transferPlan{own: req.Own}, interruptedKind(req.Resume)

	// A state that lacks its older history can only send a delta.
	if floor := ver.file.Floor(m.Oldest); floor > m.Oldest {
		if ok, err := s.canSendDelta(req); err != nil || (ok && req.Repair == nil && interrupted != sendPast) {
			return p.as(sendDelta), err
		}
		return nil, command.ErrHistoryAway.With("this node only has the history after revision %d", floor)
	}
	if req.Defer && s.continues(req.Revision, lineage) {
		p.shared = req.Revision
	}

	// An interrupted transfer continues, or leaves its records to a new one.
	if r := req.Resume; r != nil {
		p.held = r.Received
		if ok, err := s.canResume(r, m, compaction); err != nil || ok {
			p.resume = r
			return p.as(interrupted), err
		}
		if interrupted == sendPast {
			return nil, command.ErrNotReady.With("this node does not have the history before revision %d", r.Anchor)
		}
	}
	if req.Repair != nil && !req.Full {
		if s.canRepair(req.Repair) {
			return p.as(sendRepair), nil
		}
		return p.as(sendFull), nil
	}

	// A backlog that is mostly overwritten follows the current state, and any other is a delta.
	if req.Defer && req.Own.Before.Rev > req.Revision {
		if ok, err := s.DefersBacklog(req.Revision, lineage); err != nil || ok {
			return p.as(sendCurrent), err
		}
	}
	if ok, err := s.canSendDelta(req); err != nil || ok {
		return p.as(sendDelta), err
	}
	if req.Most > 0 {
		return nil, command.ErrNotReady.With("no incremental state transfer is possible within the requested size")
	}

	// The receiver needs everything, but a large history may follow later.
	if req.Present || (req.Defer && req.Revision < m.Oldest) {
		outlived := req.Present && !p.held.IsZero() && req.Resume.Anchor < m.Oldest
		if ok, err := s.shouldOmitPast(outlived, req.Own); err != nil || ok {
			return p.as(sendCurrent), err
		}
	}
	return p.as(sendFull), nil
}

// interruptedKind returns the kind of transfer that r continues. r may be nil.
func interruptedKind(r *transfer.Resume) transferKind {
	switch {
	case r != nil && r.Past:
		return sendPast
	case r != nil && r.Present:
		return sendCurrent
	}
	return sendFull
}

// canSendDelta reports whether the requester's state is a prefix of this state, and the history
// after it is retained and worth sending.
func (s *State) canSendDelta(req *transfer.Request) (bool, error) {
	v, err := s.view()
	if err != nil {
		return false, err
	}
	defer v.Close()
	m := &v.version.meta
	needsEverything := req.Full || req.Cluster == "" || req.Revision == 0
	if needsEverything || req.Revision < v.floor || m.CheckRevision(req.Revision) != nil {
		return false, nil
	}
	at, err := v.header(req.Revision)
	if err != nil || at.Lineage != command.Lineage(req.Lineage) {
		return false, err
	}
	if req.Revision == m.Revision {
		return req.Least == 0, nil
	}
	first, err := v.header(m.NextRevision(req.Revision))
	if err != nil {
		return false, err
	}
	if req.Most > 0 {
		size := int64(m.ChangeBytes-first.Bytes) + int64(m.Changes-first.Changes)*(statefile.ChangeOverhead+typicalKeySize)
		return size >= req.Least && size <= req.Most, nil
	}
	if v.floor > m.Oldest {
		return true, nil // a state without its past cannot send a full transfer
	}
	delta, full, err := v.transferSizes(req.Revision)
	return err == nil && (delta <= alwaysDeltaBytes || delta*deltaWeight <= full), err
}

// transferSizes estimates the sizes of a delta after an earlier revision, and of a full transfer. A
// full transfer has the retained history, plus one older record for each key that still exists.
func (v *View) transferSizes(after uint64) (delta, full uint64, err error) {
	m := &v.version.meta
	first, err := v.header(m.NextRevision(after))
	if err != nil {
		return 0, 0, err
	}
	oldest, err := v.header(max(v.floor, 1))
	return m.ChangeBytes - first.Bytes, m.ChangeBytes - oldest.Bytes + min(m.DataBytes, oldest.Bytes), err
}

// DeltaBytes estimates the size of a delta for a replica that is at the given revision and lineage.
// ok is false if this state would not send a delta.
func (s *State) DeltaBytes(revision uint64, lineage command.Lineage) (bytes uint64, ok bool, err error) {
	v, err := s.view()
	if err != nil {
		return 0, false, err
	}
	defer v.Close()
	m := &v.version.meta
	ok, err = s.canSendDelta(&transfer.Request{Cluster: m.Cluster.ID, Revision: revision, Lineage: schema.Digest(lineage)})
	if err != nil || !ok || revision >= m.Revision {
		return 0, ok, err
	}
	first, err := v.header(m.NextRevision(revision))
	return m.ChangeBytes - first.Bytes + (m.Changes-first.Changes)*(statefile.ChangeOverhead+typicalKeySize), ok, err
}

// canResume reports whether this state can continue an interrupted full transfer, which another
// node may have started.
func (s *State) canResume(r *transfer.Resume, m *schema.Meta, compaction schema.Local) (bool, error) {
	switch {
	case r.Anchor < m.Oldest, r.Anchor > m.Revision, r.Reach > m.Revision:
		return false, nil // the anchor is compacted here, or this state is too old
	case m.Oldest < r.Dropped:
		return false, nil // the received part lacks records that this state retains
	case !r.Present && r.Stage == transfer.StageHistory && r.Next().Less(compaction.Next()) && r.Compaction.Next().Less(compaction.Next()):
		// A delete may have been dropped here before it was sent. The receiver would then keep the
		// deleted record forever.
		return false, nil
	case r.Anchor == 0:
		return true, nil
	}
	l, err := s.LineageAt(r.Anchor)
	return err == nil && l == command.Lineage(r.Lineage), err
}

// shouldOmitPast reports whether a full transfer would be much smaller without the older history.
// outlived is set if the requester's last transfer took longer than history is retained. The size of the
// current data then does not count, because only current records can be reused after the next outage.
// History that the requester offers does not count either, because a backfill would download it again.
func (s *State) shouldOmitPast(outlived bool, own transfer.Offer) (bool, error) {
	v, err := s.view()
	if err != nil {
		return false, err
	}
	defer v.Close()
	m := &v.version.meta
	if m.Revision == 0 {
		return false, nil
	}
	from := max(m.Oldest, 1)
	if last := own.Before.Rev - 1; own.Floor <= from && from < last && last <= m.Revision && m.CheckRevision(last) == nil {
		from = last
	}
	oldest, err := v.header(from)
	if err != nil {
		return false, err
	}
	if outlived {
		return s.omitsPast(m.ChangeBytes-oldest.Bytes, 0), nil
	}
	return s.omitsPast(m.ChangeBytes-oldest.Bytes, m.DataBytes), nil
}

// canRepair reports whether this state can serve the request. It must retain the requester's
// revision, and must not have compacted anything that the requester still needs.
func (s *State) canRepair(req *transfer.RepairRequest) bool {
	l, err := s.LineageAt(req.Revision)
	return err == nil && l == command.Lineage(req.Lineage) && s.OldestRevision() <= req.Oldest
}
