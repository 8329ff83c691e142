package http

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"math"
	nethttp "net/http"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/acl"
	"github.com/holdfast-db/holdfast/internal/undo"
)

// parseAt reads the parameter at. A plus that was not escaped has become a space.
func (x *exchange) parseAt() (time.Time, error) {
	at, err := time.Parse(time.RFC3339, strings.ReplaceAll(x.q.get(paramAt), " ", "+"))
	if err != nil {
		return at, badRequest("Invalid at: " + strconv.Quote(x.q.get(paramAt)) + " is not a time like 2026-03-01T14:05:00Z")
	}
	return at, nil
}

// getRevision is GET /v1/revision?at=TIME: where in history the cluster stood then.
func (s *Server) getRevision(x *exchange) {
	at, wrong := x.parseAt()
	o, err := x.readOptions()
	if err = cmp.Or(wrong, err); err != nil {
		x.fail(err)
		return
	}
	var found command.Found
	info, err := x.node.Read(x.r.Context(), o, func(command.View) error { return nil })
	if err == nil {
		found, err = s.cfg.Backups.FindInHistory(0, at)
	}
	if err != nil {
		x.failRead(&info, err)
		return
	}
	x.readHeaders(&info, found.Revision)
	x.replyValue(publicMoment(found))
}

// publicMoment leaves out the lineage, against which a guess of values that the token may not read could be tried.
func publicMoment(f command.Found) command.Found {
	f.Moment = command.Moment{Revision: f.Revision, Time: f.Time}
	return f
}

// undoing is an undo and its answer: a line with the plan, one for each key, and a last one with the summary.
type undoing struct {
	x    *exchange
	req  undo.Request
	plan command.UndoPlan
	sum  command.UndoSummary
}

// begin reads what all kinds of undo have, and settles the present.
func (u *undoing) begin() (err error) {
	x := u.x
	u.req = undo.Request{Prefix: x.named(), Apply: x.r.Method == nethttp.MethodPut}
	if x.q.has(paramForce) {
		if u.req.Force, err = strconv.ParseBool(cmp.Or(x.q.get(paramForce), "true")); err != nil {
			return badRequest("Invalid force: it is neither true nor false")
		}
	}
	index, err := x.q.index()
	if err = cmp.Or(err, checkKey(u.req.Prefix)); err != nil {
		return err
	}
	o := command.ReadOptions{Mode: command.ReadConsistent, MinRevision: index}
	if g := x.guard; g != nil {
		// All of the folder or nothing: a part would pass for the whole.
		access := acl.Read
		if u.req.Apply {
			access = acl.Write
		}
		if err := g.needTree(access, acl.Key, x.root()+u.req.Prefix); err != nil {
			return err
		}
		if g.who().Accessor != acl.Anonymous {
			u.req.Who = g.who().ID
		}
	}
	if index > 0 { // which is the same at every node, also one that is cut off
		o.Mode = command.ReadStale
	}
	info, err := x.node.Read(x.r.Context(), o, func(command.View) error { return nil })
	u.req.Index = cmp.Or(index, info.Revision)
	return err
}

// undo is GET /v1/undo/PREFIX, which shows the difference to a moment, and PUT, which also undoes it.
func (s *Server) undo(x *exchange) {
	u := &undoing{x: x}
	u.end(u.toMoment(x.r.Context()))
}

func (u *undoing) toMoment(ctx context.Context) error {
	x, r := u.x, &u.req
	if err := u.begin(); err != nil {
		return err
	}
	revision, at, err := u.parseMoment()
	if err != nil {
		return err
	}
	found, err := x.s.cfg.Backups.FindInHistory(revision, at)
	if errors.Is(err, command.ErrCompacted) {
		root := x.root()
		return x.s.cfg.Backups.PastOfBackup(ctx, revision, at, root+r.Prefix, r.Change, func(found command.Found, past undo.Past) error {
			u.plan, r.To = command.UndoPlan{To: found, Source: "backup"}, found.Revision
			r.Past = func(fn func(command.Change) error) error {
				return past(func(ch command.Change) error {
					ch.Record.Key = ch.Record.Key[len(root):]
					return fn(ch)
				})
			}
			return u.run(ctx)
		})
	}
	if err != nil {
		return err
	}
	u.plan, r.To = command.UndoPlan{To: found, Source: "history"}, found.Revision
	r.Past = undo.History(ctx, x.node, r.Prefix, r.To, r.Change)
	if !r.Change && !r.Force {
		if r.Mistake, err = undo.OnlyChange(ctx, x.node, r.Prefix, r.To, r.Index); err != nil {
			return err
		}
	}
	return u.run(ctx)
}

// parseMoment reads which revision, or else which time, is to be gone back to.
func (u *undoing) parseMoment() (revision uint64, at time.Time, err error) {
	switch q := &u.x.q; q.given & set(paramAt, paramRev, paramChange) {
	case set(paramAt):
		at, err = u.x.parseAt()
	case set(paramRev):
		revision, err = q.countedNumber(paramRev)
	case set(paramChange):
		revision, err = q.countedNumber(paramChange)
		u.req.Change = true
	default:
		err = badRequest("Give one of at, rev and change").advise("at=2026-03-01T14:05:00Z or rev=N goes back to then; change=N undoes that revision")
	}
	switch {
	case err != nil:
	case revision > u.req.Index:
		err = command.ErrNoMoment.With("revision %d is still to come: the cluster is at %d", revision, u.req.Index)
	case u.req.Change && revision == 1:
		err = command.ErrNoMoment.With("nothing was before revision 1")
	case u.req.Change:
		revision--
	}
	return revision, at, err
}

// restoreFolder is undo with the past in an archive that the client sends: POST shows the difference, PUT undoes it.
func (s *Server) restoreFolder(x *exchange) {
	u, body := &undoing{x: x, plan: command.UndoPlan{Source: "archive"}}, &archiveBody{x: x}
	err := u.begin()
	if err == nil {
		u.req.To, u.req.Past = math.MaxInt64, s.cfg.Backups.PastOfArchive(x.r.Context(), body, u.req.Prefix, &u.plan.To.Moment)
		err = u.run(x.r.Context())
	}
	if !body.ended && (body.broken || !x.drain()) {
		x.closeConnAfter()
	}
	u.end(err)
}

func (u *undoing) run(ctx context.Context) (err error) {
	u.sum, err = undo.Run(ctx, u.x.node, u.req, func(steps []command.UndoStep) error {
		u.open()
		for i := range steps {
			u.line(&steps[i])
		}
		if err := u.send(); err != nil || u.x.s.stopping.Err() == nil {
			return err
		}
		return command.ErrStopping
	})
	return err
}

// open begins the answer, once. Until then a failure has its own status.
func (u *undoing) open() {
	if x := u.x; !x.w.Written() {
		x.w.Header()["Content-Type"] = kindNDJSON
		x.indexHeader(u.req.Index)
		x.replyEmpty(nethttp.StatusOK)
		u.plan.To, u.plan.Index = publicMoment(u.plan.To), u.req.Index
		u.line(struct{ Plan command.UndoPlan }{u.plan})
	}
}

func (u *undoing) line(v any) {
	b, _ := json.Marshal(v) // plain structs
	u.x.out = append(append(u.x.out, b...), '\n')
}

func (u *undoing) send() error {
	defer u.x.resetReply()
	u.x.extendWriteDeadline()
	return cmp.Or(u.x.write(u.x.out), nethttp.NewResponseController(u.x.w).Flush())
}

func (u *undoing) end(err error) {
	if err != nil && !u.x.w.Written() {
		u.x.fail(err)
		return
	}
	problems := []json.RawMessage{}
	if err != nil {
		p, _ := explain(err)
		problems, u.x.lateStatus = append(problems, appendProblem(nil, p, true)), p.status
	}
	u.open()
	u.line(struct {
		Summary command.UndoSummary
		Errors  []json.RawMessage
	}{u.sum, problems})
	_ = u.send() // the client is gone; there is nobody to tell
}
