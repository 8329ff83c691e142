package http

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	nethttp "net/http"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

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
	for _, change := range append([]command.BulkChange{c}, c.Renamed...) {
		if err := x.checkBulkChange(change); err != nil {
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
		for some := range slices.Chunk(c.Renamed, renamingsAtOnce) {
			if err == nil {
				err = x.addExposures(p, some)
			}
		}
		x.noteSiteLosses(p, deletes)
		return cmp.Or(err, x.noteSecrets(p, c.Secrets))
	})
}

// noteSecrets adds an effect for each candidate that gives access to all of the cluster's data.
func (x *Exchange) noteSecrets(p *command.Plan, candidates []command.BulkSecret) error {
	if len(candidates) == 0 {
		return nil
	}
	tls := cmp.Or(x.s.status.ReplicaStatus().TLS, &command.TLSState{})
	_, err := x.s.unguarded.Read(x.Context(), command.ReadOptions{Mode: command.ReadStale}, func(v command.View) error {
		backup, _, _ := command.ReadJSONSetting[command.BackupSettings](v, command.SettingBackup) // An edge does not have it.
		for _, c := range candidates {
			switch {
			case slices.Contains(tls.Authorities, c.Public):
				p.Note(command.EffectExpose, "values contain the cluster secret", c.Key)
			case slices.Contains(backup.Recipients, c.Public):
				p.Note(command.EffectExpose, "values contain the secret key of the backup", c.Key)
			case acl.Manages(v, c.Public):
				p.Note(command.EffectExpose, "values contain a token that can manage ACLs", c.Key)
			}
		}
		return nil
	})
	return err
}

// checkBulkChange validates c, and authorizes the client to learn its effects.
func (x *Exchange) checkBulkChange(c command.BulkChange) error {
	source := cmp.Or(c.Source, &command.BulkSource{})
	if err := cmp.Or(CheckKey(c.Prefix), CheckKey(source.Prefix), CheckKey(source.Root)); err != nil {
		return err
	}
	if i := slices.IndexFunc(c.Keys, func(k command.BulkKey) bool { return !strings.HasPrefix(k.Key, c.Prefix) }); i >= 0 {
		return BadRequest(fmt.Sprintf("Invalid request: key %d does not begin with Prefix", i+1))
	}
	return x.needSomeKeyUnder(c.Prefix)
}

// needSomeKeyUnder returns an error unless the client may read at least one key under prefix.
func (x *Exchange) needSomeKeyUnder(prefix string) error {
	if who := x.Identity(); who != nil && !who.MayUnder(acl.Read, who.Root+prefix) {
		return x.guard.Need(acl.Read, acl.Key, who.Root+prefix)
	}
	return nil
}

// renamingsAtOnce is the number of renamings that a request holds in memory, and about which an edge asks in one round trip.
const renamingsAtOnce = 256

// addExposures adds the effects of the kind expose for some changes. It must follow a consistent read.
func (x *Exchange) addExposures(p *command.Plan, changes []command.BulkChange) error {
	caller, err := x.caller()
	if err != nil {
		return err
	}
	mirrors, err := x.sendingMirrors(command.ReadStale)
	renamings := make([]*effect.Renaming, len(changes))
	var verdicts errgroup.Group
	for i := 0; i < len(changes) && err == nil; i++ {
		if from, to := caller.Prefixes(changes[i]); from != to {
			r := &effect.Renaming{From: from, To: to, Mirrors: mirrors}
			renamings[i] = r
			if err = x.readRules(r); err == nil {
				ctx := x.Context()
				verdicts.Go(func() error { return x.s.addVerdicts(ctx, r) })
			}
		}
	}
	err = cmp.Or(verdicts.Wait(), err)
	for i := 0; i < len(changes) && err == nil; i++ {
		err = x.findInView(p, command.ReadStale, func(v command.View) (command.Plan, error) {
			found, err := caller.Bulk(v, changes[i], renamings[i])
			found.Effects = slices.DeleteFunc(found.Effects, func(e command.Effect) bool { return e.Kind != command.EffectExpose })
			return found, err
		})
	}
	return err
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
	if err != nil {
		return err
	}
	var renaming *effect.Renaming
	find := func(v command.View) (command.Plan, error) { return caller.Bulk(v, c, renaming) }
	if err := x.findInView(p, command.ReadConsistent, find); !errors.Is(err, effect.ErrNeedsRenaming) {
		return err
	}
	from, to := caller.Prefixes(c)
	if renaming, err = x.renaming(command.ReadStale, from, to, c.Source.Moved); err != nil {
		return err
	}
	return x.findInView(p, command.ReadStale, find)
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
		if err = cmp.Or(x.tryWrite(p, &command.Txn{Ops: step}, nil), err); err != nil {
			return err
		}
		return x.findInView(p, command.ReadStale, func(v command.View) (command.Plan, error) { return renaming.Copy(v, req) })
	})
}

var errKeyChanged = &Problem{Status: nethttp.StatusConflict, Code: CodeChanged, Text: "The key is not at the given index", Hint: "read it again"}

// reviewWrite reviews a delete or a transaction, if the request asks for that.
func (x *Exchange) reviewWrite(c command.Command) error {
	return x.Review(func(p *command.Plan) error {
		if x.isRepeated(c) {
			return x.MayPropose(c)
		}
		var ifFailed error
		if c.Kind() == command.KindDelete { // A transaction's failure is its result.
			ifFailed = errKeyChanged
		}
		if err := x.tryWrite(p, c, ifFailed); err != nil {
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
	r = &effect.Renaming{From: from, To: to, Move: move}
	if r.Mirrors, err = x.sendingMirrors(mode); err != nil {
		return nil, err
	}
	if err := x.readRules(r); err != nil {
		return nil, err
	}
	return r, x.s.addVerdicts(x.Context(), r)
}

// sendingMirrors returns the running mirrors that read from this cluster. An edge knows of none.
func (x *Exchange) sendingMirrors(mode command.ReadMode) ([]command.Job, error) {
	hasJobs := false // Listing them takes a round trip to the leader.
	_, err := x.s.unguarded.Read(x.Context(), command.ReadOptions{Mode: mode}, func(v command.View) error {
		return v.Settings(command.SettingsOfJobs, "", func(command.Setting) bool { hasJobs = true; return false })
	})
	if err != nil || !hasJobs || x.s.IsEdge() {
		return nil, err
	}
	jobs, err := x.s.Jobs(x.Context())
	return slices.DeleteFunc(jobs, func(j command.Job) bool { return !j.MirrorsFromHere() }), err
}

// readRules completes r with the caller and the rules that this node knows.
func (x *Exchange) readRules(r *effect.Renaming) (err error) {
	r.EdgeSite = x.s.edgeSite()
	if r.Caller, err = x.caller(); err == nil {
		_, err = x.s.unguarded.Read(x.Context(), command.ReadOptions{Mode: command.ReadStale}, r.ReadRules)
	}
	return err
}

// addVerdicts has a member complete r, if this node is an edge.
func (s *Server) addVerdicts(ctx context.Context, r *effect.Renaming) error {
	if !s.IsEdge() {
		return nil
	}
	verdicts, err := s.cfg.Edge.ReviewRenaming(ctx, effect.Question{From: r.From, To: r.To, Move: r.Move, Mode: r.Mode})
	if errors.Is(err, command.ErrNotOnEdge) { // The plan says that it is incomplete.
		return nil
	}
	r.AddVerdicts(verdicts)
	return err
}
