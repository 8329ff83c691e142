package http

import (
	"io"
	nethttp "net/http"

	"github.com/holdfast-db/holdfast/command"
)

var kindGzip = []string{"application/x-gzip"}

// getSnapshot is GET /v1/snapshot: an archive of the state at one revision, made on
// this node, after the leader has confirmed how far that must have come; with stale,
// of whatever is here.
func (s *Server) getSnapshot(x *exchange) error {
	o, err := x.readOptions()
	if err != nil {
		return err
	}
	if o.Mode == command.ReadDefault {
		o.Mode = command.ReadConsistent
	}
	info, err := x.store.Read(x.r.Context(), o, func(command.View) error { return nil })
	if err != nil {
		return x.failRead(&info, err)
	}
	err = x.store.Archive(x.r.Context(), func(revision uint64) io.Writer {
		info.Revision = revision
		x.readHeaders(&info, max(revision, 1))
		x.w.Header()["Content-Type"] = kindGzip
		x.w.WriteHeader(nethttp.StatusOK)
		x.w.WriteHeaderNow()
		return streamed{x}
	})
	switch {
	case err == nil:
		return nil
	case x.w.Written():
		x.log().Debug("archive broke off", "revision", info.Revision, "error", err)
		// Only a cut connection tells the client that this is not all.
		panic(nethttp.ErrAbortHandler)
	default:
		return x.failRead(&info, err)
	}
}

// streamed writes a reply as it comes, each piece under a deadline of its own.
type streamed struct{ x *exchange }

func (w streamed) Write(b []byte) (int, error) {
	w.x.extendWriteDeadline()
	return w.x.w.Write(b)
}

// putSnapshot is PUT /v1/snapshot: the archive in the body takes the place of the
// whole state, on all nodes.
func (s *Server) putSnapshot(x *exchange) error {
	body := &archiveBody{x: x}
	before := s.status.Status().Revision
	revision, err := x.store.Restore(x.r.Context(), body)
	if err == nil {
		x.noteChange("revision of the whole store", before, revision)
		x.logOrder("restore completed", "revision", revision)
		x.indexHeader(revision)
		return x.replyEmpty(nethttp.StatusOK)
	}
	body.discardRest()
	return err
}

// archiveBody reads a body whose sender may pause for BodyTimeout.
type archiveBody struct {
	x                      *exchange
	started, ended, broken bool
}

func (r *archiveBody) Read(b []byte) (int, error) {
	r.started = true
	if !r.ended {
		r.x.extendReadDeadline(r.x.s.cfg.BodyTimeout)
	}
	n, err := r.x.uploadBody().Read(b)
	switch {
	case err == io.EOF:
		// From here on net/http listens for the client's going away, and must not
		// take a deadline for that.
		r.ended = true
		r.x.extendReadDeadline(0)
	case err != nil:
		r.broken = true
		err = r.x.brokenBody(err)
	}
	return n, err
}

// discardRest applies discardBody to the part of the body that has not been read.
func (r *archiveBody) discardRest() {
	switch {
	case r.ended:
	case r.broken:
		r.x.closeConnAfter()
	default:
		r.x.discardBody(r.started)
	}
}
