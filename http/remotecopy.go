package http

import (
	"context"
	"errors"
	nethttp "net/http"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/acl"
	"github.com/holdfast-db/holdfast/internal/feature/copying/remotecopy"
)

var kindRemoteCopy = []string{remotecopy.ContentType}

// CopyServer returns a remotecopy.Server through which a job on this node accesses this cluster. Each
// call to that server is authorized with the current permissions of the given author's token.
func (s *Server) CopyServer(a command.Author) *remotecopy.Server {
	t := &remotecopy.Server{Node: s.unguarded, Author: a, MaxValue: uint64(s.cfg.MaxValue), CheckKey: CheckKey, Schemas: &s.schemas, Slots: s.pageSlots, Log: s.log}
	if s.ChecksTokens() {
		t.Anonymous = func(v command.View) (*acl.Identity, error) { return s.tokens.ByAccessor(v, acl.Anonymous) }
		t.Who = func(ctx context.Context) (*acl.Identity, error) {
			who, err := s.tokens.ResolveAccessor(ctx, a.Accessor)
			if errors.Is(err, acl.ErrNotFound) {
				err = command.ErrForbidden.With("the token that created the job has expired or was deleted: resume the job with another token")
			} else if err == nil && who.DependsOnSite() {
				return nil, command.ErrForbidden.With("a job can move between sites, so its token cannot use %s: use another token", command.SitePlaceholder)
			}
			return who, err
		}
	}
	return t
}

// serveRemoteCopy serves a transfer request with the client's permissions. remotecopy.Server checks the
// permissions itself, because the guard would silently omit unreadable keys.
func (x *Exchange) serveRemoteCopy(r *remotecopy.Request) (*remotecopy.Reply, error) {
	a, err := x.Author(x.Identity())
	if err != nil {
		return nil, err
	}
	t := x.s.CopyServer(a)
	t.Node = x.s.untilEnforced
	if g := x.guard; g != nil {
		t.Node = meteredStore{x.s.unguarded, x}
		t.Who = func(context.Context) (*acl.Identity, error) {
			err := g.Identify()
			return g.Identity(), err
		}
	}
	return t.Serve(x.Context(), r)
}

// postRemoteCopy serves POST /v1/transfer, which is called by the jobs of other clusters and by
// holdfast copy compare.
func (s *Server) postRemoteCopy(x *Exchange) error {
	body, err := x.ReadBody(remotecopy.MaxRequest+s.cfg.MaxValue, "Transfer is too large", "send fewer keys per request")
	if err != nil {
		return err
	}
	var r remotecopy.Request
	if r.Items, err = remotecopy.Decode(body, &r); err != nil {
		return BadRequest("Invalid transfer: " + ClientError(err).Error())
	}
	reply, err := x.serveRemoteCopy(&r)
	if err != nil {
		return err
	}
	message := remotecopy.Encode(reply, reply.Items)
	x.more, x.gathered = [][]byte{message}, int64(len(message))
	return x.reply(nethttp.StatusOK, kindRemoteCopy)
}
