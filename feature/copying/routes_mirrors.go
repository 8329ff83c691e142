package copying

import (
	"slices"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/copying/remotecopy"
	"github.com/holdfast-db/holdfast/http"
)

func (a *api) mirrors(x *http.Exchange, o command.ReadOptions) (all []remotecopy.Owned, err error) {
	_, err = a.server.Unguarded().Read(x.Context(), o, func(v command.View) (err error) {
		all, err = remotecopy.Mirrors(v)
		return err
	})
	return all, err
}

// getMirrors serves GET /v1/mirrors. It lists the prefixes in this cluster that mirror another
// store.
func (a *api) getMirrors(x *http.Exchange) error {
	o, err := x.ReadOptions()
	var all []remotecopy.Owned
	if err == nil {
		all, err = a.mirrors(x, o)
	}
	list := make([]command.MirrorStatus, len(all))
	for i := range all {
		list[i] = visibleMirror(x, all[i].Status())
	}
	return x.ReplyOrFail(list, err)
}

// deleteMirror serves DELETE /v1/mirrors/ID. The mirror's keys remain, and become ordinary writable
// keys.
func (a *api) deleteMirror(x *http.Exchange) error {
	all, err := a.mirrors(x, command.ReadOptions{Mode: command.ReadConsistent})
	if i := slices.IndexFunc(all, func(m remotecopy.Owned) bool { return m.ID == x.PathArg() }); i >= 0 {
		if !x.MayReadScope(all[i].Scope) {
			return remotecopy.Forbidden("the token may not read all keys of mirror %s", all[i].ID)
		}
		if err := x.Review(func(p *command.Plan) error {
			p.Add(remotecopy.ReleaseEffects(all[i].Status().SourceGuarantees)...)
			return nil
		}); err != nil {
			return err
		}
		_, err = a.serveRemoteCopy(x, &remotecopy.Request{Scope: all[i].Scope, Release: all[i].ID})
		x.NoteChange("mirror", all[i].Mirror, nil)
	} else if err == nil {
		err = command.ErrJobNotFound.With("%q", x.PathArg())
	}
	return x.ReplyOrFail(true, err)
}
