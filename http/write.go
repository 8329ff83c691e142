package http

import (
	"encoding/json"
	"errors"
	"fmt"
	nethttp "net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/fair"
)

// ProposeAndReply proposes a write, and responds with true or false depending on whether its
// condition held. session is the ID of the session that the write uses, if any.
func (x *Exchange) ProposeAndReply(c command.Command, session string) error {
	c, err := x.idempotent(c)
	var forOwner command.Command // nil lets the value be collected during a long wait
	if !x.awaitsReplication() {
		forOwner = c
	}
	var res command.Result
	if err == nil {
		res, err = x.Propose(c)
	}
	if forOwner != nil && errors.Is(err, command.ErrMirrored) && x.s.mirrors != nil {
		res.OK, err = true, x.s.mirrors.Forward(x, forOwner, err)
	}
	if err != nil {
		return namingSession(err, session)
	}
	if !res.OK && x.Query.Has(ParamAcquire) {
		x.noteWaiter(x.pathKey(false), session)(waiterLinger)
	}
	if put, ok := forOwner.(*command.Put); ok {
		x.afterConsulLock(put, res)
	}
	if !res.OK {
		x.unconfirmed = nil // nothing was written
	}
	x.out = strconv.AppendBool(x.out[:0], res.OK)
	return x.replyJSON(x.statusOf(res.OK))
}

// awaitsReplication reports whether the write must wait for sites or journals. Such a write is not
// forwarded to the owner of a mirror, because the owner cannot wait for this cluster's sites and
// journals.
func (x *Exchange) awaitsReplication() bool {
	return x.Query.Has(ParamJournaled) || (x.Query.Has(ParamAwait) && x.Query.Get(ParamAwait) != "none")
}

// statusOf returns the HTTP status for a write. The argument is false if the write's condition
// failed. Consul's clients expect 200 even then, and read the outcome from the body. Requests with
// a conditional header or the strict parameter get an error status instead.
func (x *Exchange) statusOf(happened bool) int {
	switch {
	case happened:
		return nethttp.StatusOK
	case x.preconditioned():
		return nethttp.StatusPreconditionFailed
	case x.Query.Has(ParamStrict):
		return nethttp.StatusConflict
	}
	return nethttp.StatusOK
}

// Propose proposes a write and sets a response header to its revision. Unless the request opts out,
// it then waits until reads at this node show the write. It also waits until the write has reached
// the sites and journals that the request names.
func (x *Exchange) Propose(c command.Command) (command.Result, error) {
	w, err := x.ParseWaits()
	if err != nil {
		return command.Result{}, err
	}
	w.sites.excluded.addCommand(c)
	var changes []auditChange
	if x.Auditing() {
		changes = x.settingChanges(c)
	}
	res, err := x.proposeWhenDecidable(c)
	if err == nil && res.OK {
		x.changes = append(x.changes, changes...)
	}
	if w.Wanted() {
		x.ReleaseBody() // the wait may take minutes, and does not need the body
	}
	if err != nil {
		return res, err
	}
	if !w.sites.none && !x.Store.AwaitWrite(x.Context(), res) {
		x.SetHeader("X-Holdfast-Await", "behind")
	}
	if res.Err != nil {
		return res, res.Err
	}
	x.IndexHeader(res.Revision)
	x.AwaitInHeaders(w, res.Revision)
	return res, nil
}

// Waits are the sites and journals that must have a write before the node responds.
type Waits struct {
	sites    awaitedSites
	journals awaitedJournals
}

// Wanted reports whether there is anything to wait for.
func (w Waits) Wanted() bool { return w.sites.wanted || w.journals.need > 0 }

// NotePrefix records that the request writes under prefix, so that Await reports the sites that lack those keys.
func (w *Waits) NotePrefix(prefix string) { w.sites.excluded.add(prefix, true) }

// ParseWaits parses the await and journaled parameters. It fails for an unknown site or journal, so
// call it before writing anything.
func (x *Exchange) ParseWaits() (w Waits, err error) {
	if w.sites, err = x.parseAwait(); err == nil {
		w.journals, err = x.parseJournaled()
	}
	return w, err
}

// Await waits until the sites and journals have a revision. The caller must report a timeout; see command.Awaited.Err.
func (x *Exchange) Await(w Waits, revision uint64) (a command.Awaited) {
	if !w.Wanted() {
		return a
	}
	a.Await = command.AwaitDone
	if w.journals.need > 0 {
		have := x.AwaitJournals(w.journals.names, w.journals.need, revision, w.journals.wait)
		a.Journaled = strings.Join(have, ",")
		if len(have) < w.journals.need {
			a.Await = command.AwaitTimeout
		}
	}
	if w.sites.wanted {
		a.ExcludedSites = w.sites.excluded.list()
		if p, err := x.s.awaitSites(x.Context(), w.sites.sites, revision, w.sites.wait); err != nil {
			a.Await = command.AwaitTimeout
			p.noteMissing(&a, revision)
		} else {
			a.EmptySites = x.emptySites(w.sites.sites, p)
			a.Undelivered = w.sites.excluded.coversAll(p)
			a.ExcludedKeys, a.UncheckedSites = w.sites.excluded.keyList(p), w.sites.excluded.unchecked(p)
		}
	}
	return a
}

// AwaitInHeaders is Await for a response that has not begun, and reports the outcome in its headers. After a timeout,
// the handler continues, and its response of success becomes an error.
func (x *Exchange) AwaitInHeaders(w Waits, revision uint64) {
	if !w.Wanted() {
		return
	}
	a := x.Await(w, revision)
	x.unconfirmed = a.Err(revision)
	if a.Undelivered {
		x.SetHeader("X-Holdfast-Await", "undelivered")
	}
	if a.ExcludedKeys != "" {
		x.SetHeader("X-Holdfast-Excluded-Keys", a.ExcludedKeys)
	}
	if a.UncheckedSites != "" {
		x.SetHeader("X-Holdfast-Unchecked-Sites", a.UncheckedSites)
	}
	if a.EmptySites != "" {
		x.SetHeader("X-Holdfast-Empty-Sites", a.EmptySites)
	}
	if a.ExcludedSites != "" {
		x.SetHeader("X-Holdfast-Excluded-Sites", a.ExcludedSites)
	}
	if a.Await == command.AwaitTimeout {
		x.SetHeader("X-Holdfast-Await", command.AwaitTimeout)
		x.missingHeaders(a)
	}
	if j := w.journals; j.need > 0 {
		h := x.Writer.Header()
		h["X-Holdfast-Journaled"] = []string{a.Journaled}
		if have := len(strings.FieldsFunc(a.Journaled, func(r rune) bool { return r == ',' })); have < j.need {
			h["X-Holdfast-Journal-Timeout"] = []string{
				fmt.Sprintf("%v; the write is committed, and is on the disks of %d of the %d required journals", j.wait, have, j.need),
			}
		}
	}
}

// maxUnconfirmedResult is the size of the largest result that an error includes.
const maxUnconfirmedResult = 32 << 10

// unconfirmedResult returns the error for a write whose wait has timed out. It includes the buffered
// response, because that may hold the only copy of a token's secret or a session's ID.
func (x *Exchange) unconfirmedResult() error {
	p, _ := explain(x.unconfirmed)
	if x.buffered() <= maxUnconfirmedResult && json.Valid(x.out) {
		p.result = slices.Clone(x.out)
	}
	return p
}

// Acquire takes n units of a resource that a write needs. It returns the error busy if they do not
// become available in time, and otherwise a function that the caller must call to release them.
func (x *Exchange) Acquire(resource *fair.Semaphore, n int64, busy error) (release func(), err error) {
	if err := x.waitFor(resource, n, x.s.cfg.WriteTimeout, busy); err != nil {
		return nil, err
	}
	return func() { resource.Release(x.user, n) }, nil
}
