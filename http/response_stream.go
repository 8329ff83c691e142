package http

import (
	nethttp "net/http"
	"runtime"
	"slices"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/fair"
)

// newPageSlots returns the semaphore that limits how many pages of large responses are built at
// once. It leaves half of the CPUs free for other work, such as the heartbeats that keep the leader
// elected.
func newPageSlots() *fair.Semaphore {
	return fair.NewSemaphore(int64(max(1, runtime.GOMAXPROCS(0)/2)), 0)
}

// streamList is stream for a list from response_list.go.
func (x *Exchange) streamList(next func() error) error {
	x.indentReply()
	return x.stream(x.listKind(), next)
}

// stream sends a large response whose first page is in x.out. While x.read.hasNextPage is set,
// it calls the given function to build the following page in x.out. It holds only one page at a
// time and proceeds at the client's pace, so slow clients cost little more than their connections.
// If building a page fails, stream aborts the connection, which is the only way to signal that the
// body is incomplete.
func (x *Exchange) stream(kind []string, next func() error) error {
	if x.s.knowsCorruption() {
		if err := x.tryPages(next); err != nil {
			delete(x.Writer.Header(), "X-Consul-Index")
			return x.s.explainAbandoned(err)
		}
	}
	x.Writer.Header()["Content-Type"] = kind
	x.limitUnsent()
	x.sendInChunks()
	x.begin(nethttp.StatusOK)
	if x.Context().Value(headKey{}) != nil {
		x.Writer.WriteHeaderNow()
		return nil
	}
	for {
		x.extendWriteDeadline()
		if x.writeParts(x.out, &x.shared) != nil {
			return nil // the client is gone
		}
		x.chargePiece(int(x.buffered()))
		if !x.read.hasNextPage {
			x.endIndented()
			return nil
		}
		x.betweenPages()
		x.read.from = x.read.to
		if err := next(); err != nil {
			x.Log().Debug("streaming response was interrupted", "path", x.Request.URL.Path, "error", err)
			panic(nethttp.ErrAbortHandler)
		}
	}
}

// knowsCorruption reports whether the replica has corrupt data that is not repaired yet. A large
// response is then read once before it is sent, while an error can still set the status code.
func (s *Server) knowsCorruption() bool { return len(s.status.ReplicaStatus().Damaged) > 0 }

// tryPages builds and discards the pages after the one in x.out.
func (x *Exchange) tryPages(next func() error) error {
	first, shared, position := slices.Clone(x.out), x.shared, x.read.listing
	for x.read.hasNextPage {
		x.read.from = x.read.to
		if err := next(); err != nil {
			return err
		}
	}
	x.out, x.shared, x.read.listing = first, shared, position
	return nil
}

// pagesAt returns the function that builds each further page of a response. See ContinueFrom and pageAt.
func (x *Exchange) pagesAt(info *command.ReadInfo, prefix string, revision uint64, page func(command.View) error) func() error {
	x.ContinueFrom(info, prefix)
	return func() error { return x.pageAt(revision, page) }
}

// pageAt waits for a page slot, and then calls page with a view of the state at revision.
func (x *Exchange) pageAt(revision uint64, page func(command.View) error) error {
	if err := x.s.pageSlots.Acquire(x.Context(), x.user, 1); err != nil {
		return err
	}
	defer x.s.pageSlots.Release(x.user, 1)
	o := command.ReadOptions{Mode: command.ReadStale, MinRevision: revision}
	_, err := x.Store.Read(x.Context(), o, func(v command.View) error {
		x.resetReply()
		return page(pastView{View: v, revision: revision})
	})
	return err
}

// PageSlots returns the semaphore that a request holds while it reads a page of many keys.
func (s *Server) PageSlots() *fair.Semaphore { return s.pageSlots }
