package copying

import (
	"context"
	"errors"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/copying/remotecopy"
	"github.com/holdfast-db/holdfast/http"
	"github.com/holdfast-db/holdfast/internal/acl"
)

// ServerFor returns a remotecopy.Server through which a job on this node accesses this cluster. Each
// call to that server is authorized with the current permissions of the given author's token.
func (c Config) ServerFor(s *http.Server, a command.Author) *remotecopy.Server {
	t := &remotecopy.Server{
		Node:     s.Unguarded(),
		Author:   a,
		MaxValue: uint64(s.MaxValue()),
		CheckKey: http.CheckKey,
		Schemas:  c.Schemas,
		Slots:    s.PageSlots(),
		Log:      c.Log.Named("http"),
	}
	if s.ChecksTokens() {
		t.Anonymous = func(v command.View) (*acl.Identity, error) { return s.Tokens().ByAccessor(v, acl.Anonymous) }
		t.Who = func(ctx context.Context) (*acl.Identity, error) {
			who, err := s.Tokens().ResolveAccessor(ctx, a.Accessor)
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
func (a *api) serveRemoteCopy(x *http.Exchange, r *remotecopy.Request) (*remotecopy.Reply, error) {
	by, err := x.Author(x.Identity())
	if err != nil {
		return nil, err
	}
	t := a.cfg.ServerFor(a.server, by)
	store, identify := x.SelfAuthorized()
	t.Node = store
	if identify != nil {
		t.Who = identify
	}
	return t.Serve(x.Context(), r)
}

// postRemoteCopy serves POST /v1/transfer, which is called by the jobs of other clusters and by
// holdfast copy compare.
func (a *api) postRemoteCopy(x *http.Exchange) error {
	body, err := x.ReadBody(remotecopy.MaxRequest+a.server.MaxValue(), "Transfer is too large", "send fewer keys per request")
	if err != nil {
		return err
	}
	var r remotecopy.Request
	if r.Items, err = remotecopy.Decode(body, &r); err != nil {
		return http.BadRequest("Invalid transfer: " + err.Error())
	}
	reply, err := a.serveRemoteCopy(x, &r)
	if err != nil {
		return err
	}
	return x.ReplyBytes(remotecopy.ContentType, remotecopy.Encode(reply, reply.Items))
}
