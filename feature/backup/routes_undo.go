package backup

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	nethttp "net/http"
	"strings"
	"syscall"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/backup/undo"
	"github.com/holdfast-db/holdfast/http"
	"github.com/holdfast-db/holdfast/internal/acl"
	"github.com/holdfast-db/holdfast/internal/mirrorscope"
)

// getRevision serves GET /v1/revision?at=TIME. It responds with the revision that was current at
// that time. With in=backup, it also searches the backup.
func (a *api) getRevision(x *http.Exchange) error {
	at, wrong := x.ParseTime(http.ParamAt)
	o, err := x.ReadOptions()
	inBackup, badIn := x.InBackup()
	if err = cmp.Or(wrong, err, badIn); err != nil {
		return err
	}
	var found command.Found
	info, err := x.Store.Read(x.Context(), o, func(command.View) error { return nil })
	if err == nil && inBackup {
		found, err = a.findTime(x.Context(), at)
	} else if err == nil {
		found, err = a.backend.FindInHistory(0, at)
	}
	if err != nil {
		return x.FailRead(&info, err)
	}
	x.ReadHeaders(&info, found.Revision)
	return x.ReplyValue(withoutLineage(found))
}

// withoutLineage keeps only the revision and time of a point in history. A client could use the
// lineage hash to confirm guesses of values that it may not read.
func withoutLineage(f command.Found) command.Found {
	f.Moment = command.PointInTime{Revision: f.Revision, Time: f.Time}
	return f
}

// undoRun is the state of one undo request. The response has one line with the plan, one line for
// each key, and a final line with the summary. With the parameter max_steps, lines with the
// progress take the place of most keys.
type undoRun struct {
	*api
	x     *http.Exchange
	req   undo.Request
	plan  command.UndoPlan
	sum   command.UndoSummary
	waits http.Waits
	// oldest is the oldest revision in this node's history.
	oldest uint64
	// cutShort is set if the request gives no start of its range, and history has been compacted.
	cutShort bool
}

// begin parses the parameters that all kinds of undo share, checks the token, and fixes the
// revision that the undo treats as the current state.
func (u *undoRun) begin() (err error) {
	x := u.x
	u.req = undo.Request{Prefix: x.PathArg(), Apply: x.Request.Method == nethttp.MethodPut}
	if u.req.Force, err = x.Query.Boolean(http.ParamForce); err != nil {
		return err
	}
	u.req.Author = x.Query.Get(http.ParamAuthor)
	if u.req.Author == "" && x.Query.Has(http.ParamAuthor) {
		return http.BadRequest("Invalid author: it is empty").Advise("give a token's description or accessor ID, an IP address, or reason:TEXT")
	}
	u.req.Brief = x.Query.Has(http.ParamMaxSteps)
	if u.req.Brief {
		if u.req.MaxSteps, err = x.Query.Number(http.ParamMaxSteps); err != nil {
			return err
		}
	}

	index, err := x.Query.Index()
	if err = cmp.Or(err, http.CheckKey(u.req.Prefix)); err != nil {
		return err
	}
	o := command.ReadOptions{Mode: command.ReadConsistent, MinRevision: index}
	if x.Request.Method == nethttp.MethodGet {
		// The max_stale parameter is validated but needs no further action. The plan of an undo is
		// either read linearizably or computed for a fixed revision, so it is never stale.
		asked, err := x.ReadOptions()
		if err != nil {
			return err
		}
		o.MinRevision, o.Wait = max(index, asked.MinRevision), asked.Wait
	}

	// The token needs access to the whole prefix, because a partial undo would look like a
	// complete one.
	access := acl.Read
	if u.req.Apply {
		access = acl.Write
	}
	if err := x.NeedTree(access, acl.Key, x.Root()+u.req.Prefix); err != nil {
		return err
	}
	if who := x.Identity(); who != nil && who.Accessor != acl.Anonymous {
		u.req.Who, u.req.Login = who.ID, who.AuthMethod != ""
	}

	if u.waits, err = x.ParseWaits(); err != nil {
		return err
	}
	u.waits.NotePrefix(u.req.Prefix)

	// The state at a fixed index is the same on every node, even on a node that is cut off.
	u.req.Resumed = index > 0
	if u.req.Resumed {
		o.Mode = command.ReadStale
	}
	info, err := x.Store.Read(x.Context(), o, func(command.View) error { return nil })
	u.req.Index, u.oldest = cmp.Or(index, info.Revision), info.Oldest
	x.ContinueFrom(&info, u.req.Prefix)
	return err
}

// undo serves GET /v1/undo/PREFIX, which shows the plan, and PUT, which also executes it.
func (a *api) undo(x *http.Exchange) error {
	u := &undoRun{api: a, x: x}
	return u.end(u.fromCluster(x.Context()))
}

// fromCluster runs an undo that reads the earlier state from history or, if that is compacted, from
// the backup.
func (u *undoRun) fromCluster(ctx context.Context) error {
	x := u.x
	if err := u.begin(); err != nil {
		return err
	}
	parse := u.parsePoint
	if u.selects() {
		parse = u.parseSelection
	}
	revision, at, err := parse()
	if err == nil && x.Query.Has(http.ParamUntil) {
		err = u.findUntil(ctx)
	}
	if err != nil {
		return err
	}
	var found command.Found
	if revision > 0 {
		found, err = u.backend.FindInHistory(revision, at)
	} else {
		found, err = u.backend.FindTime(ctx, at)
	}
	if err == nil {
		err = u.fromHistory(ctx, found)
	}
	if errors.Is(err, command.ErrCompacted) && !x.Writer.Written() { // history may have been trimmed just now
		return u.fromBackup(ctx, revision, at)
	}
	return err
}

// selects reports whether the request selects changes by author or range.
func (u *undoRun) selects() bool { return u.x.Query.Among(http.ParamsOfSelection) != 0 }

func (u *undoRun) fromHistory(ctx context.Context, found command.Found) (err error) {
	x, r := u.x, &u.req
	if found.Revision > r.Index && x.Query.Get(http.ParamIndex) != "" {
		return command.ErrNoPointInTime.With("that time corresponds to revision %d, which is after the plan's index %d", found.Revision, r.Index)
	}
	u.plan, r.To, r.Index = command.UndoPlan{To: found, Source: "history"}, found.Revision, max(r.Index, found.Revision)
	if r.Last == 0 && !r.Force {
		if r.Mistake, err = undo.OnlyChange(ctx, x.Store, r.Prefix, r.To, r.Index); err != nil {
			return err
		}
	}
	// History can be trimmed at any time, even by the undo's own writes, so copy the earlier state
	// first.
	log := undo.HistoryLog(ctx, x.Store, r.Prefix, r.To, r.Index, undo.BaseOnly)
	if r.Last > 0 {
		log = undo.HistoryLog(ctx, x.Store, r.Prefix, r.To, r.Last, undo.ChangesAndBase)
	}
	past, copied := u.backend.SortChanges(ctx, log), false
	r.Sparse, r.Past = true, func(fn func(command.Change) error) error {
		return past(func(ch command.Change) error { copied = true; return fn(ch) })
	}
	err = u.run(ctx)
	if full := errors.Is(err, command.ErrDiskFull) || errors.Is(err, syscall.ENOSPC); !full || copied || u.selects() {
		return err
	}
	// The disk has no room for a copy of the earlier state. An undo that reverts all changes under
	// the prefix can instead read history directly, in key order.
	r.Sparse, r.Past = false, func(fn func(command.Change) error) error {
		return undo.History(ctx, x.Store, r.Prefix, r.To, r.Last > 0)(func(ch command.Change) error {
			if err := u.backend.MarkIfEphemeral(&ch); err != nil {
				return err
			}
			return fn(ch)
		})
	}
	return u.run(ctx)
}

func (u *undoRun) fromBackup(ctx context.Context, revision uint64, at time.Time) error {
	r, root := &u.req, u.x.Root()
	r.Sparse = false // an attempt from history may have set it
	return u.backend.ChangesOfBackup(ctx, revision, at, root+r.Prefix, r.Last, func(found command.Found, past undo.Past) error {
		u.plan, r.To = command.UndoPlan{To: found, Source: "backup"}, found.Revision
		r.Past = func(fn func(command.Change) error) error {
			return past(func(ch command.Change) error {
				ch.Record.Key = ch.Record.Key[len(root):]
				if ch.Record.Key == "" {
					return nil // the root itself, which the token cannot see
				}
				return fn(ch)
			})
		}
		return u.run(ctx)
	})
}

// parsePoint parses the query parameter that names the state to go back to, which is one of "at",
// "rev" and "change". It returns a time for "at", and a revision for the other two.
func (u *undoRun) parsePoint() (revision uint64, at time.Time, err error) {
	switch q := &u.x.Query; q.Among(http.ParamSet(http.ParamAt, http.ParamRev, http.ParamChange)) {
	case http.ParamSet(http.ParamAt):
		at, err = u.x.ParseTime(http.ParamAt)
	case http.ParamSet(http.ParamRev):
		revision, err = u.parseRevision(http.ParamRev)
	case http.ParamSet(http.ParamChange):
		if u.req.Last, err = u.parseRevision(http.ParamChange); u.req.Last == 1 {
			err = command.ErrNoPointInTime.With("there is no state before revision 1")
		}
		revision = u.req.Last - 1
	default:
		err = http.BadRequest("Give one of at, rev and change, or select changes with first_rev, since or author").
			Advise("at=2026-03-01T14:05:00Z or rev=N reverts to that point in time; change=N undoes only that revision")
	}
	return revision, at, err
}

// parseRevision reads a revision that the cluster has reached. It returns 0 if the parameter is absent.
func (u *undoRun) parseRevision(p http.Param) (uint64, error) {
	revision, err := u.x.Query.PositiveNumber(p)
	switch {
	case err != nil || revision <= u.req.Index:
		return revision, err
	case u.req.Resumed:
		return 0, command.ErrNoPointInTime.With("revision %d is after the plan's index %d", revision, u.req.Index)
	}
	return 0, command.ErrNoPointInTime.With("revision %d does not exist yet: the cluster is at revision %d", revision, u.req.Index)
}

// parseSelection is like parsePoint, but for an undo that selects changes by author or by range.
//
// Such a request must not have the parameters "at", "rev" or "change". An older node ignores the
// selection, and with one of these parameters it would undo the changes of all clients. Without
// them, the older node rejects the request.
func (u *undoRun) parseSelection() (revision uint64, since time.Time, err error) {
	q := &u.x.Query
	first, badFirst := u.parseRevision(http.ParamFirstRev)
	last, badLast := u.parseRevision(http.ParamLastRev)
	u.req.Last = cmp.Or(last, u.req.Index)
	switch err = cmp.Or(badFirst, badLast); {
	case err != nil:
	case q.Among(http.ParamSet(http.ParamAt, http.ParamRev, http.ParamChange)) != 0:
		err = http.BadRequest("Conflicting flags: at, rev and change cannot be combined with author, first_rev, last_rev, since or until").
			Advise("use since instead of at, and first_rev and last_rev instead of rev or change")
	case q.Has(http.ParamFirstRev) && q.Has(http.ParamSince), q.Has(http.ParamLastRev) && q.Has(http.ParamUntil):
		err = http.BadRequest("Conflicting flags: give only one of first_rev and since, and only one of last_rev and until")
	case first > u.req.Last:
		err = http.BadRequest("Invalid last_rev: it is below first_rev")
	case q.Has(http.ParamSince):
		if since, err = u.x.ParseTime(http.ParamSince); err != nil {
			break
		}
		if birth, gone := u.backend.FindInHistory(1, time.Time{}); gone == nil && since.Before(birth.Time) {
			// The time is before the cluster was created, and history is complete.
			revision = 1
		}
	case first > 0:
		revision = max(first-1, 1) // revision 1 creates the cluster, and changes no key
	case !q.Has(http.ParamAuthor):
		err = http.BadRequest("Missing start of the range: give first_rev or since")
	// A request that carries out an earlier plan must name the start of the range. This node may
	// have a longer history than the node that made the plan, and would otherwise undo more than
	// the plan showed.
	case q.Get(http.ParamIndex) != "":
		err = http.BadRequest("Missing start of the range: with index, give the plan's Selection.First as first_rev")
	default:
		revision, u.cutShort = max(u.oldest, 1), u.oldest > 1
	}
	return revision, since, err
}

// findTime returns the revision that was current at a time, from history or else from the backup.
func (a *api) findTime(ctx context.Context, at time.Time) (command.Found, error) {
	found, err := a.backend.FindTime(ctx, at)
	if errors.Is(err, command.ErrCompacted) {
		err = a.backend.ChangesOfBackup(ctx, 0, at, "", 0, func(f command.Found, _ undo.Past) error { found = f; return nil })
	}
	return found, err
}

// findUntil converts the time in the "until" parameter to the last revision that was made at or
// before that time, and ends the range of selected changes there.
func (u *undoRun) findUntil(ctx context.Context) error {
	until, err := u.x.ParseTime(http.ParamUntil)
	if err != nil {
		return err
	}
	found, err := u.findTime(ctx, until)
	u.req.Last = min(found.Revision, u.req.Index)
	return err
}

// restorePrefix is like undo, but the client uploads the earlier state. POST shows the plan,
// and PUT executes it. The body is normally a snapshot file. If the request selects changes by
// author or range, the body is a list of changes, which older nodes reject.
func (a *api) restorePrefix(x *http.Exchange) error {
	u, body := &undoRun{api: a, x: x, plan: command.UndoPlan{Source: "archive"}}, x.LargeBody()
	err := u.begin()
	switch {
	case err != nil:
	case u.selects():
		err = u.fromUpload(x.Context(), body)
	default:
		var review func(command.Plan, bool) error
		if u.req.Apply {
			review = u.review
		}
		u.req.To, u.req.Past = math.MaxInt64, a.backend.PastOfSnapshot(x.Context(), body, u.req.Prefix, a.server.ACLMode(), review, &u.plan)
		err = u.run(x.Context())
	}
	body.DiscardRest()
	return u.end(err)
}

// fromUpload runs an undo that selects from the changes in the request's body.
func (u *undoRun) fromUpload(ctx context.Context, body io.Reader) error {
	x, r := u.x, &u.req
	first, badFirst := x.Query.PositiveNumber(http.ParamFirstRev)
	last, badLast := x.Query.PositiveNumber(http.ParamLastRev)
	if err := cmp.Or(badFirst, badLast); err != nil {
		return err
	}
	if first == 0 || last < first {
		return http.BadRequest("Invalid range: a list of changes needs first_rev, and a last_rev that is not below it")
	}
	r.To, r.Last, r.Sparse = first-1, last, true
	u.plan.Source, u.plan.To.Revision = "journal", r.To
	r.Past = u.backend.SortChanges(ctx, u.uploadedChanges(body, r.Prefix))
	return u.run(ctx)
}

// uploadedChanges reads one command.UndoChange per line, and skips the changes that are not under
// prefix.
func (a *api) uploadedChanges(body io.Reader, prefix string) undo.Log {
	return func(fn func(*command.Change) error) error {
		lines := bufio.NewScanner(body)
		lines.Buffer(nil, int(a.server.MaxRecord()))
		for n := 1; lines.Scan(); n++ {
			var line command.UndoChange
			err := http.DecodeStrictly(lines.Bytes(), &line)
			ch := line.Change()
			if err == nil && (ch.Record.Key == "" || line.Index == 0) {
				err = errors.New("the fields Key and Index are required")
			} else if err == nil && line.TTL != 0 {
				err = command.CheckTTL(line.TTL)
			}
			if err = cmp.Or(err, a.server.CheckRecord(ch.Record.Key, line.Value)); err != nil {
				return cmp.Or[error](lines.Err(), http.BadRequest(fmt.Sprintf("Invalid change in line %d: %v", n, err)))
			}
			if !strings.HasPrefix(ch.Record.Key, prefix) {
				continue
			}
			if err := fn(&ch); err != nil {
				return err
			}
		}
		if errors.Is(lines.Err(), bufio.ErrTooLong) {
			return http.TooLarge("A change is too large", "raise --max-value")
		}
		return lines.Err()
	}
}

// checkPlanInHistory refuses to carry out a plan whose revision has been compacted, and warns in a preview. A key
// that was deleted after the plan then looks like one that is still to be recreated, unless changes are selected.
func (u *undoRun) checkPlanInHistory() error {
	r := &u.req
	if r.Index >= u.oldest || (r.Last > 0 && !r.Force) {
		return nil
	}
	u.plan.Warning = fmt.Sprintf("revision %d is no longer in history, so keys that were deleted after the plan may be recreated", r.Index)
	if r.Apply {
		return &http.Problem{
			Status: nethttp.StatusConflict, Code: command.ErrPlanChanged.Code,
			Text: u.plan.Warning, Hint: "review a new plan, and carry that out",
		}
	}
	return nil
}

// review checks the effects of an uploaded file and, if the earlier state is an ancestor of the current one, those that history shows.
func (u *undoRun) review(ofFile command.Plan, ancestor bool) error {
	return u.x.Review(func(p *command.Plan) error {
		p.Merge(u.x.VisibleEffects(ofFile))
		if !ancestor {
			return nil
		}
		r := u.req
		r.To = u.plan.To.Revision
		if err := undo.Effects(u.x.Context(), u.x.Store, r, u.oldest, u.plan.MaybeEphemeral, p); err != nil {
			p.Unchecked = err.Error() // The undo may not need this history.
		}
		return nil
	})
}

func (u *undoRun) run(ctx context.Context) (err error) {
	if err := u.checkPlanInHistory(); err != nil {
		return err
	}
	if u.selects() {
		u.plan.Selection = &command.UndoSelection{First: u.req.To + 1, Last: u.req.Last, Author: u.req.Author}
	}

	if u.plan.Source != "archive" { // a snapshot file names its own mirrors
		released, _, _ := http.ReadFrom(u.x, command.ReadOptions{Mode: command.ReadStale}, func(v command.View) (mirrorscope.MirroredScopes, error) {
			return mirrorscope.ScopesReleasedSince(v, u.plan.To.Revision)
		})
		u.plan.MaybeEphemeral = released.Within(command.Scope{Prefix: u.x.Root() + u.req.Prefix}).Ephemeral
		if u.req.Apply {
			if err := u.review(command.Plan{}, true); err != nil {
				return err
			}
		}
	}

	if u.req.Validate, err = u.x.ValidatorUnder(u.req.Prefix); err != nil { // the replica has reached the plan's index
		return err
	}

	u.sum, err = undo.Run(ctx, u.x.Store, u.req, func(steps []command.UndoStep, progress command.UndoProgress) error {
		u.open()
		for i := range steps {
			u.x.AddLine(&steps[i])
		}
		if u.req.Brief {
			u.x.AddLine(struct{ Progress command.UndoProgress }{progress})
		}
		return u.x.SendLines(true)
	})
	if none, ok := errors.AsType[*undo.NoMatchError](err); ok && u.cutShort {
		return &http.Problem{
			Status: nethttp.StatusNotFound, Code: command.ErrKeyNotFound.Code,
			Text: fmt.Sprintf("history before revision %d has been compacted and was not searched; after it, %v", u.oldest, none),
			Hint: "give the start of the range, so that the undo can use the backup, or undo from a journal",
		}
	} else if ok {
		return &http.Problem{
			Status: nethttp.StatusNotFound, Code: command.ErrKeyNotFound.Code,
			Text: "nothing to undo: " + none.Error(), Hint: "check the prefix and the selection against the history of a key",
		}
	}
	return err
}

// awaitReplication waits for the sites and journals that the request names. It waits for the
// current revision rather than for this run's last write, because an earlier run may have made all
// the writes.
func (u *undoRun) awaitReplication() error {
	info, err := u.x.Store.Read(u.x.Context(), command.ReadOptions{Mode: command.ReadConsistent}, func(command.View) error { return nil })
	revision := max(info.Revision, u.sum.Index)
	u.sum.Await = command.AwaitTimeout
	if err == nil {
		u.sum.Awaited = u.x.Await(u.waits, revision)
	}
	return u.sum.Awaited.Err(revision)
}

// log records an undo that was carried out, in full or in part.
func (u *undoRun) log(failure error) {
	x, r := u.x, &u.req
	selection := fmt.Sprintf("back to revision %d", u.plan.To.Revision)
	if r.Last > 0 {
		selection = fmt.Sprintf("revisions %d to %d", r.To+1, r.Last)
	}
	if r.Author != "" {
		selection += " by " + r.Author
	}

	author, _ := x.Author(x.Identity()) // an invalid reason has already failed the writes
	fields := []any{
		"prefix", x.Root() + r.Prefix, "selection", selection, "source", u.plan.Source, "force", r.Force,
		"author", strings.Join(author.Names(), ", "),
		"created", u.sum.Created, "reverted", u.sum.Reverted, "deleted", u.sum.Deleted,
		"conflicts", u.sum.Conflicts, "skipped", u.sum.Skipped, "index", u.sum.Index,
	}
	if failure != nil {
		x.Log().Info("undo interrupted", append(fields, "error", failure)...)
		return
	}
	x.Log().Info("undo completed", fields...)
}

// open starts the response and writes the plan, unless the response has already started. Before
// that, a failure can still be reported with an HTTP status.
func (u *undoRun) open() {
	if !u.x.SeesEverything() {
		u.plan.Regained = nil
	}
	if x := u.x; !x.Writer.Written() {
		x.IndexHeader(u.req.Index)
		x.BeginStream("application/x-ndjson")
		cluster := u.plan.To.Cluster
		u.plan.To, u.plan.Index = withoutLineage(u.plan.To), u.req.Index
		if u.plan.Source == "archive" { // The client has uploaded it.
			u.plan.To.Cluster = cluster
		}
		u.x.AddLine(struct{ Plan command.UndoPlan }{u.plan})
	}
}

// end waits for sites and journals, logs the undo, and completes the response.
func (u *undoRun) end(err error) error {
	mayHaveRun := err == nil || u.x.Writer.Written() || errors.Is(err, command.ErrOutcomeUnknown) || errors.Is(err, context.Canceled)
	if u.req.Apply && mayHaveRun {
		u.log(err)
	}
	if u.req.Apply && err == nil { // an earlier run may have made some of the writes
		_, err = u.awaitRequired(u.x, u.req.Prefix)
	}
	if u.req.Apply && err == nil && u.waits.Wanted() {
		u.open() // so that the client gets the summary with the error
		err = u.awaitReplication()
	}
	if err != nil && !u.x.Writer.Written() {
		return err
	}
	problems := []json.RawMessage{}
	if err != nil {
		problems = append(problems, u.x.LateFailure(err))
	}
	u.open()
	u.x.AddLine(struct {
		Summary command.UndoSummary
		Errors  []json.RawMessage
	}{u.sum, problems})
	_ = u.x.SendLines(false) // fails only if the client is gone
	return nil
}
