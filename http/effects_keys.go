package http

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/acl"
	"github.com/holdfast-db/holdfast/internal/effect"
)

// maxPlanBody is the size limit of a command.BulkChange.
const maxPlanBody = 4 << 20

// planKeys serves POST /v1/plan/keys.
func (s *Server) planKeys(x *Exchange) error {
	body, err := x.ReadBody(maxPlanBody, "Request is too large", "send the keys in several requests")
	if err != nil {
		return err
	}
	var c command.BulkChange
	if err := DecodeStrictly(body, &c); err != nil {
		return BadRequest("Failed to parse body: " + err.Error())
	}
	source := cmp.Or(c.Source, &command.BulkSource{})
	if err := cmp.Or(CheckKey(c.Prefix), CheckKey(source.Prefix), CheckKey(source.Root)); err != nil {
		return err
	}
	if i := slices.IndexFunc(c.Keys, func(k command.BulkKey) bool { return !strings.HasPrefix(k.Key, c.Prefix) }); i >= 0 {
		return BadRequest(fmt.Sprintf("Invalid request: key %d does not begin with Prefix", i+1))
	}
	if who := x.Identity(); who != nil && !who.MayUnder(acl.Read, who.Root+c.Prefix) {
		if err := x.guard.Need(acl.Read, acl.Key, who.Root+c.Prefix); err != nil {
			return err
		}
	}
	return x.Review(func(p *command.Plan) error {
		var deletes []command.TxnOp
		for _, k := range c.Keys {
			if k.Delete {
				deletes = append(deletes, command.TxnOp{Verb: command.VerbDelete, Key: k.Key})
			}
		}
		err := x.BulkEffects(p, c)
		x.noteSiteLosses(p, deletes)
		return err
	})
}

// noteSiteLosses names the sites that lose keys in the plan of a dry run. That is only information, so it ignores errors.
func (x *Exchange) noteSiteLosses(p *command.Plan, ops []command.TxnOp) {
	if x.effects != onlyChecked || !slices.ContainsFunc(ops, func(op command.TxnOp) bool { return op.Verb.Deletes() }) {
		return
	}
	var sites map[string]command.Subset
	edgeSite := x.s.edgeSite()
	_, _ = x.s.unguarded.Read(x.Context(), command.ReadOptions{Mode: command.ReadStale}, func(v command.View) (err error) {
		sites, err = effect.ReadSites(v, edgeSite)
		return err
	})
	_ = x.findInView(p, command.ReadStale, func(v command.View) (command.Plan, error) {
		return command.Plan{Notes: effect.Caller{Token: x.Identity()}.SiteLosses(v, sites, ops)}, nil
	})
}

// edgeSite returns the node's site if it is an edge.
func (s *Server) edgeSite() string {
	if !s.IsEdge() {
		return ""
	}
	return s.status.Status().Site
}

// BulkEffects adds the effects of a change to p. It must be called outside any view, like the functions below.
func (x *Exchange) BulkEffects(p *command.Plan, c command.BulkChange) error {
	caller, err := x.caller()
	var renaming *effect.Renaming
	if from, to := caller.Prefixes(c); from != to && err == nil {
		renaming, err = x.renaming(command.ReadConsistent, from, to, c.Source.Moved)
	}
	if err != nil {
		return err
	}
	return x.findInView(p, command.ReadConsistent, func(v command.View) (command.Plan, error) { return caller.Bulk(v, c, renaming) })
}

// CopyEffects adds the effects of copying or moving all present and future keys from one prefix of this cluster to
// another. The prefixes in except are relative to from.
func (x *Exchange) CopyEffects(p *command.Plan, from, to string, move bool, except ...string) error {
	renaming, err := x.renaming(command.ReadConsistent, x.Root()+from, x.Root()+to, move)
	if err == nil {
		p.Merge(renaming.AllKeys(except))
	}
	return err
}

// ReviewCopy reviews all remaining steps of a copy or a move. The next step has the given operations, and was planned
// with a consistent read.
func (x *Exchange) ReviewCopy(req command.CopyRequest, move bool, step []command.TxnOp) error {
	return x.Review(func(p *command.Plan) error {
		renaming, err := x.renaming(command.ReadStale, x.Root()+req.From, x.Root()+req.To, move)
		if err = cmp.Or(x.MayPropose(&command.Txn{Ops: step}), err); err != nil {
			return err
		}
		return x.findInView(p, command.ReadStale, func(v command.View) (command.Plan, error) { return renaming.Copy(v, req) })
	})
}

// reviewWrite reviews a delete or a transaction, if the request asks for that.
func (x *Exchange) reviewWrite(c command.Command) error {
	return x.Review(func(p *command.Plan) error {
		if err := x.MayPropose(c); err != nil || x.isRepeated(c) {
			return err
		}
		caller, ops := effect.Caller{Token: x.Identity()}, slices.Collect(command.Ops(c))
		err := x.findInView(p, command.ReadConsistent, func(v command.View) (command.Plan, error) {
			if tree, ok := c.(*command.DeleteTree); ok {
				return effect.DeleteTree(v, tree.Prefix)
			}
			return caller.Txn(v, ops)
		})
		x.noteSiteLosses(p, ops)
		return err
	})
}

// MayPropose returns the error with which the guard would reject c.
func (x *Exchange) MayPropose(c command.Command) error {
	if x.guard == nil {
		return nil
	}
	if root := x.Root(); root != "" {
		c = command.WithRoot(c, root)
	}
	return x.guard.MayPropose(x.Context(), c)
}

// isRepeated reports whether the request's Idempotency-Key has a stored result, so that c changes nothing.
// It leaves errors to the write.
func (x *Exchange) isRepeated(c command.Command) (stored bool) {
	c, _ = x.idempotent(c)
	if once, ok := c.(*command.Once); ok {
		_, _ = x.s.unguarded.Read(x.Context(), command.ReadOptions{Mode: command.ReadConsistent}, func(v command.View) (err error) {
			stored, err = v.Remembers(once.Key)
			return err
		})
	}
	return stored
}

// findInView adds the effects that find returns for the client's view.
func (x *Exchange) findInView(p *command.Plan, mode command.ReadMode, find func(command.View) (command.Plan, error)) error {
	found, _, err := ReadFrom(x, command.ReadOptions{Mode: mode}, find)
	p.Merge(found)
	return err
}

func (x *Exchange) caller() (c effect.Caller, err error) {
	c.Mode, c.Token = x.s.ACLMode(), x.Identity()
	if c.Token != nil {
		if c.Anonymous, err = x.s.tokens.Resolve(x.Context(), "", nil); errors.Is(err, acl.ErrNotFound) {
			err = nil
		}
	}
	return c, err
}

// renaming returns the rules for two full prefixes.
func (x *Exchange) renaming(mode command.ReadMode, from, to string, move bool) (r *effect.Renaming, err error) {
	r = &effect.Renaming{From: from, To: to, Move: move, EdgeSite: x.s.edgeSite()}
	hasJobs := false // Listing them takes a round trip to the leader.
	if _, err := x.s.unguarded.Read(x.Context(), command.ReadOptions{Mode: mode}, func(v command.View) error {
		return v.Settings(command.SettingsOfJobs, "", func(command.Setting) bool { hasJobs = true; return false })
	}); err != nil {
		return nil, err
	}
	if hasJobs && !x.s.IsEdge() {
		if r.Mirrors, err = x.s.Jobs(x.Context()); err != nil {
			return nil, err
		}
		r.Mirrors = slices.DeleteFunc(r.Mirrors, func(j command.Job) bool { return !j.MirrorsFromHere() })
	}
	if r.Caller, err = x.caller(); err == nil {
		_, err = x.s.unguarded.Read(x.Context(), command.ReadOptions{Mode: command.ReadStale}, r.ReadRules)
	}
	return r, err
}
