package upstream

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/edges/protocol"
	"github.com/holdfast-db/holdfast/internal/provenance"
	"github.com/holdfast-db/holdfast/store/edgedb"
)

// readConsistently returns a revision of this node that has every write that was acknowledged
// before the call.
func (ss *session) readConsistently(ctx context.Context) (revision uint64, err error) {
	info, err := ss.backend.Read(ctx, command.ReadOptions{Mode: command.ReadConsistent}, func(command.View) error { return nil })
	return info.Revision, err
}

// confirm serves protocol.MethodConfirm.
func (ss *session) confirm(ctx context.Context) ([]byte, error) {
	revision, err := ss.readConsistently(ctx)
	if err != nil {
		return nil, err
	}
	// A revision means nothing to an edge whose own revisions may be from another history.
	o, err := ss.open()
	if err != nil {
		return nil, err
	}
	defer o.View.Close()
	if !ss.isPlaced(o) {
		return nil, command.ErrBehind
	}
	ss.want(revision)
	return binary.AppendUvarint(nil, revision), nil
}

// propose serves protocol.MethodPropose. The leader authorizes the write.
func (ss *session) propose(ctx context.Context, req []byte) ([]byte, error) {
	ctx, req, err := protocol.DecodeForwarded(ctx, req, ss.peer.Site)
	var p command.Proposal
	if err == nil {
		p, _, err = command.DecodeProposal(req)
	}
	if err != nil {
		return nil, command.ErrInvalidCommand.With("%v", err)
	}
	res, err := ss.backend.Propose(provenance.WithAuthor(ctx, command.DecodeAuthor(p.Author)), p.Command)
	if err != nil {
		return nil, err
	}
	ss.backend.AwaitWrite(ctx, res) // if this node is behind, the edge finds that out by itself
	ss.want(res.Revision)
	return command.AppendResult(nil, res), nil
}

// renew serves protocol.MethodRenew.
func (ss *session) renew(ctx context.Context, req []byte) ([]byte, error) {
	ctx, id, err := protocol.DecodeForwarded(ctx, req, ss.peer.Site)
	if err != nil {
		return nil, err
	}
	s, err := ss.backend.RenewSession(ctx, string(id))
	return protocol.ToJSON(protocol.Renewed{Session: s, CreateRevision: s.CreateRevision}, err)
}

// errReplaced interrupts a synchronization whose source has changed.
var errReplaced = errors.New("the upstream's state was replaced during the synchronization")

// scanner returns the function that reads this node's versions for the edge. It raises seen to the
// compaction point of each view that it uses.
func (ss *session) scanner(ctx context.Context, seen *protocol.Compaction) protocol.ScanFunc {
	return func(sel command.Versions, fn func(command.Change) bool) error {
		done, err := ss.scanning(ctx)
		if err != nil {
			return err
		}
		defer done()
		o, err := ss.open()
		if err != nil {
			return err
		}
		defer o.View.Close()
		switch {
		case !ss.inGeneration(o):
			return errReplaced
		case !o.Subset.Covers(sel.Prefix):
			return command.ErrOutsideSubset.With("site %s no longer holds %q", ss.peer.Site, sel.Prefix)
		}
		*seen = protocol.Compaction{Oldest: o.Head.Oldest, Buried: o.Head.Buried}
		sel.Oldest = max(sel.Oldest, o.Head.Oldest)
		sel.Revision = max(sel.Revision, o.Head.Oldest) // the edge gets the changes in between as updates
		return o.View.ScanVersions(sel, fn)
	}
}

// hashes serves protocol.MethodHashes.
func (ss *session) hashes(ctx context.Context, b []byte) ([]byte, error) {
	req, err := protocol.DecodeRangeRequest(b)
	if err != nil {
		return nil, err
	}
	var seen protocol.Compaction
	var all []byte
	for _, sel := range req.Ranges {
		h, err := protocol.HashRange(ctx, protocol.NewHasher(), ss.scanner(ctx, &seen), sel)
		if err != nil {
			return nil, fmt.Errorf("hash the keys under %q: %w", sel.Prefix, err)
		}
		all = append(all, h[:]...)
	}
	return append(seen.Append(nil), all...), nil
}

// versions serves protocol.MethodVersions. The response, whose changes unsentParts may divide, is
//
//	compaction | number of ranges that are complete (uvarint) | changes
func (ss *session) versions(ctx context.Context, b []byte) ([]byte, error) {
	req, err := protocol.DecodeRangeRequest(b)
	if err != nil {
		return nil, err
	}

	var (
		seen     protocol.Compaction
		page     []byte
		complete uint64
		full     bool
	)
	for _, sel := range req.Ranges {
		var key string // the last key whose newest version has been passed
		if sel.Below.Revision > 0 {
			key = sel.From
		}
		err := protocol.ScanInSteps(ctx, ss.scanner(ctx, &seen), sel, func(c *command.Change) bool {
			if req.Older && c.Record.Key != key {
				key = c.Record.Key
				return true
			}
			// A large value begins a page, so that the same page can be resumed on another link.
			if full = len(page) >= req.MaxBytes || (len(page) > 0 && len(c.Record.Value) > req.MaxBytes); !full {
				page = edgedb.AppendChange(page, c)
			}
			return !full
		})
		if err != nil {
			return nil, fmt.Errorf("read the keys under %q: %w", sel.Prefix, err)
		}
		if full {
			break
		}
		complete++
	}

	response := binary.AppendUvarint(seen.Append(nil), complete)
	return ss.unsent.appendFirst(response, page, &req), nil
}
