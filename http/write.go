package http

import (
	"errors"
	nethttp "net/http"
	"strconv"

	"github.com/holdfast-db/holdfast/command"
)

// proposeAndReply proposes a write of keys and answers whether it happened. session is the
// one that the write names, if any.
func (x *exchange) proposeAndReply(c command.Command, session string) {
	c, err := x.idempotent(c)
	var forOwner command.Command // nil lets the value be collected during a long wait
	if !x.awaitsCopies() {
		forOwner = c
	}
	var res command.Result
	if err == nil {
		res, err = x.propose(c)
	}
	if forOwner != nil && errors.Is(err, command.ErrMirrored) {
		res.OK, err = true, x.forward(forOwner, err)
	}
	if err != nil {
		if errors.Is(err, command.ErrInvalidSession) {
			// Lock clients compare how this text begins.
			err = reworded(command.ErrInvalidSession, command.ErrInvalidSession.Message+" "+strconv.Quote(session))
		}
		x.fail(err)
		return
	}
	if !res.OK && x.q.has(paramAcquire) {
		x.noteWaiter(x.namedKeys(false), session)(refusedWaits)
	}
	x.out = strconv.AppendBool(x.out[:0], res.OK)
	x.replyJSON(x.statusOf(res.OK))
}

// awaitsCopies reports whether the write is to wait for sites or journals. Such a write is not
// forwarded to the owner of a mirror, whose response would not cover those of this cluster.
func (x *exchange) awaitsCopies() bool {
	return x.q.has(paramJournaled) || x.q.has(paramAwait) && x.q.get(paramAwait) != "none"
}

// statusOf is the status of a write that happened or, its condition not holding,
// did not. Clients of the dialect look into the body; tools look at the status.
func (x *exchange) statusOf(happened bool) int {
	switch {
	case happened:
		return nethttp.StatusOK
	case x.preconditioned():
		return nethttp.StatusPreconditionFailed
	case x.q.has(paramStrict):
		return nethttp.StatusConflict
	}
	return nethttp.StatusOK
}

// propose proposes a write and sends its revision in a header. It waits until reads at this node
// show the write, unless the request says otherwise, and until the sites and journals that the
// request names have it.
func (x *exchange) propose(c command.Command) (command.Result, error) {
	sites, err := x.parseAwait()
	if err != nil {
		return command.Result{}, err
	}
	journals, err := x.parseJournaled()
	if err != nil {
		return command.Result{}, err
	}
	res, err := x.node.Propose(x.r.Context(), c)
	if sites.wanted || journals.need > 0 {
		x.releaseBody() // the wait may take minutes, and does not need the body
	}
	if err != nil {
		return res, err
	}
	if !sites.none && !x.node.AwaitWrite(x.r.Context(), res) {
		x.setHeader("X-Holdfast-Await", "behind")
	}
	if res.Err != nil {
		return res, res.Err
	}
	x.indexHeader(res.Revision)
	if journals.need > 0 {
		x.awaitJournals(journals, res.Revision)
	}
	if sites.wanted && !x.s.awaitSites(x.r.Context(), sites, res.Revision) {
		x.setHeader("X-Holdfast-Await", "timeout")
	}
	return res, nil
}
