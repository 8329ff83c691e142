package http

import (
	nethttp "net/http"
	"runtime"

	"github.com/holdfast-db/holdfast/command"
)

// newPageSlots limits how many pages of long answers are made at once. Beside them processors are
// left for what keeps the leader in office.
func newPageSlots() chan struct{} { return make(chan struct{}, max(1, runtime.GOMAXPROCS(0)/2)) }

// stream sends a long JSON answer of which x.out has the first page: as the client takes
// it, and without holding more than a page. next makes the following one in x.out, and
// x.read.goesOn says whether another comes. However slow clients are, and however many
// there are, that costs the node little but connections. When a page cannot be made any
// more, the connection is cut off: only that tells the client that this is not all.
func (x *exchange) stream(next func() error) error {
	x.w.Header()["Content-Type"] = kindJSON
	x.begin(nethttp.StatusOK)
	if x.r.Context().Value(headKey{}) != nil {
		x.w.WriteHeaderNow()
		return nil
	}
	x.indentReply()
	for {
		if x.extendWriteDeadline(); x.write(x.out) != nil {
			return nil // the client is gone; there is nobody to tell
		}
		if !x.read.goesOn {
			x.endIndented()
			return nil
		}
		x.read.from = x.read.to
		if err := next(); err != nil {
			x.log().Debug("long answer broke off", "path", x.r.URL.Path, "error", err)
			panic(nethttp.ErrAbortHandler)
		}
	}
}

// pageAt makes the next page of an answer that began at a revision, when it is its turn.
func (x *exchange) pageAt(revision uint64, page func(command.View) error) error {
	select {
	case x.s.pageSlots <- struct{}{}:
		defer func() { <-x.s.pageSlots }()
	case <-x.r.Context().Done():
		return x.r.Context().Err()
	}
	o := command.ReadOptions{Mode: command.ReadStale, MinRevision: revision}
	_, err := x.store.Read(x.r.Context(), o, func(v command.View) error {
		x.resetReply()
		return page(past{View: v, revision: revision})
	})
	return err
}
