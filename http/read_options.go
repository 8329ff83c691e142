package http

import (
	"cmp"
	"strconv"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// readOptions parses the consistency and wait options of a read.
func (x *exchange) readOptions() (o command.ReadOptions, err error) {
	if o.Wait, err = x.q.waiting(); err != nil {
		return o, err
	}
	stale, consistent := x.q.has(paramStale), x.q.has(paramConsistent)
	if x.q.has(paramMaxStale) {
		v := x.q.get(paramMaxStale)
		// No read can satisfy a bound of zero. Reject it rather than treat it as no bound.
		if o.MaxStale, err = time.ParseDuration(v); err != nil || o.MaxStale <= 0 {
			return o, badRequest("Invalid max_stale: " + strconv.Quote(v) + " is not a positive duration like 5s")
		}
		stale = true
	}
	switch {
	case stale && consistent:
		return o, badRequest("Cannot specify ?stale with ?consistent, conflicting semantics.").advise("use ?consistent for the latest data, or ?stale for this node's local data")
	case stale:
		o.Mode = command.ReadStale
	case consistent:
		o.Mode = command.ReadConsistent
	}
	for _, wanted := range [...]string{x.q.get(paramMinIndex), headerValue(x.r.Header, headerMinIndex)} {
		if wanted == "" {
			continue
		}
		revision, err := strconv.ParseUint(wanted, 10, 64)
		if err != nil {
			return o, badRequest("Invalid min_index: " + strconv.Quote(wanted) + " is not a number from 0 to 2^64-1")
		}
		o.MinRevision, o.FromClient = max(o.MinRevision, revision), true
	}
	return o, nil
}

// pastRevision parses the rev parameter, and adjusts o for a read at that revision. It returns 0 if
// the parameter is absent.
func (x *exchange) pastRevision(o *command.ReadOptions) (uint64, error) {
	revision, err := x.q.positiveNumber(paramRev)
	if err != nil || revision == 0 {
		return 0, err
	}
	// The state at a revision is the same on every node that has applied it, and never becomes
	// stale. So the requested mode does not matter, and this node responds as soon as it has the
	// revision. A node that has never held a complete state rejects the read, as it does any stale
	// read.
	o.Mode, o.MaxStale = command.ReadStale, 0
	o.MinRevision = max(o.MinRevision, revision)
	return revision, nil
}

// readFrom calls get with a view that satisfies o, as the client may see it, and returns its result.
func readFrom[T any](x *exchange, o command.ReadOptions, get func(command.View) (T, error)) (result T, info command.ReadInfo, err error) {
	info, err = x.store.Read(x.r.Context(), o, func(v command.View) (err error) {
		result, err = get(v)
		return err
	})
	return result, info, err
}

// settingsHandler returns a handler that responds with the result of list.
func settingsHandler[T any](list func(command.View) (T, error)) handlerFunc {
	return func(_ *Server, x *exchange) error {
		opts, err := x.readOptions()
		if err != nil {
			return err
		}
		all, info, err := readFrom(x, opts, list)
		if err != nil {
			return x.failRead(&info, err)
		}
		return x.replyValue(all)
	}
}

// prefixReadOptions validates the prefix that a request lists, begins the listing, and returns its
// read options.
func (x *exchange) prefixReadOptions(prefix string) (command.ReadOptions, error) {
	if err := cmp.Or(checkKey(prefix), x.beginListing(prefix)); err != nil {
		return command.ReadOptions{}, err
	}
	return x.readOptions()
}
