package http

import (
	"io"
	nethttp "net/http"

	"github.com/holdfast-db/holdfast/command"
)

var kindGzip = []string{"application/x-gzip"}

// getSnapshot serves GET /v1/snapshot. It sends a snapshot file of this node's state at one
// revision. The read is consistent by default. With the stale parameter, the node does not contact
// the leader.
func (s *Server) getSnapshot(x *Exchange) error {
	o, err := x.ReadOptions()
	if err != nil {
		return err
	}
	if o.Mode == command.ReadDefault {
		o.Mode = command.ReadConsistent
	}
	info, err := x.Store.Read(x.Context(), o, func(command.View) error { return nil })
	if err != nil {
		return x.FailRead(&info, err)
	}
	err = x.Store.WriteSnapshot(x.Context(), func(revision uint64) io.Writer {
		info.Revision = revision
		x.ReadHeaders(&info, max(revision, 1))
		x.Writer.Header()["Content-Type"] = kindGzip
		x.Writer.WriteHeader(nethttp.StatusOK)
		x.Writer.WriteHeaderNow()
		return streamWriter{x}
	})
	switch {
	case err == nil:
		return nil
	case x.Writer.Written():
		x.Log().Debug("snapshot download was interrupted", "revision", info.Revision, "error", err)
		// Closing the connection is the only way to signal that the body is incomplete.
		panic(nethttp.ErrAbortHandler)
	default:
		return x.FailRead(&info, err)
	}
}

// putSnapshot serves PUT /v1/snapshot. The snapshot file in the body replaces the whole state on
// all nodes.
func (s *Server) putSnapshot(x *Exchange) error {
	body := x.LargeBody()
	before := s.status.Status().Revision
	revision, err := x.restoreReviewed(body)
	if err == nil {
		x.NoteChange("revision of the whole store", before, revision)
		x.LogAction("restore completed", "revision", revision)
		x.IndexHeader(revision)
		return x.replyEmpty(nethttp.StatusOK)
	}
	body.DiscardRest()
	return err
}

// restoreReviewed restores a snapshot file. If the request asks for a check, the file is kept on disk meanwhile.
func (x *Exchange) restoreReviewed(file io.Reader) (revision uint64, err error) {
	release := func() {}
	defer func() { release() }()
	if err := x.Review(func(p *command.Plan) error {
		backups, checked := x.s.backup, file
		if backups == nil {
			p.Unchecked = "this node cannot read snapshot files"
			return nil
		}
		if x.effects != onlyChecked {
			spooled, done, err := backups.Spool(file)
			if err != nil {
				return err
			}
			file, checked, release = spooled, io.NewSectionReader(spooled, 0, spooled.Size()), done
		}
		found, err := backups.SnapshotEffects(x.Context(), checked, x.s.ACLMode())
		p.Merge(x.VisibleEffects(found))
		return err
	}); err != nil {
		return 0, err
	}
	return x.Store.Restore(x.Context(), file)
}

// VisibleEffects removes the examples from the effects of a restore, unless the token may read everything.
func (x *Exchange) VisibleEffects(p command.Plan) command.Plan {
	if !x.SeesEverything() {
		for i := range p.Effects {
			p.Effects[i].Examples = nil
		}
	}
	return p
}
