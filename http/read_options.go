package http

import (
	"cmp"
	"strconv"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// ReadOptions parses the consistency and wait options of a read.
func (x *Exchange) ReadOptions() (o command.ReadOptions, err error) {
	if o.Wait, err = x.Query.waiting(); err != nil {
		return o, err
	}
	stale, consistent := x.Query.Has(ParamStale), x.Query.Has(ParamConsistent)
	if x.Query.Has(ParamMaxStale) {
		v := x.Query.Get(ParamMaxStale)
		// No read can satisfy a bound of zero. Reject it rather than treat it as no bound.
		if o.MaxStale, err = time.ParseDuration(v); err != nil || o.MaxStale <= 0 {
			return o, BadRequest("Invalid max_stale: " + strconv.Quote(v) + " is not a positive duration like 5s")
		}
		stale, x.maxStale = true, o.MaxStale
	}
	switch {
	case stale && consistent:
		return o, BadRequest("Cannot specify ?stale with ?consistent, conflicting semantics.").
			Advise("use ?consistent for the latest data, or ?stale for this node's local data")
	case stale:
		o.Mode = command.ReadStale
	case consistent:
		o.Mode = command.ReadConsistent
	}
	for _, wanted := range [...]string{x.Query.Get(ParamMinIndex), headerValue(x.Request.Header, headerMinIndex)} {
		if wanted == "" {
			continue
		}
		revision, err := strconv.ParseUint(wanted, 10, 64)
		if err != nil {
			return o, BadRequest("Invalid min_index: " + strconv.Quote(wanted) + " is not a number from 0 to 2^64-1")
		}
		o.MinRevision, o.FromClient = max(o.MinRevision, revision), true
	}
	return o, nil
}

// pastRevision parses the rev parameter, and adjusts o for a read at that revision. It returns 0 if
// the parameter is absent.
func (x *Exchange) pastRevision(o *command.ReadOptions) (uint64, error) {
	revision, err := x.Query.PositiveNumber(ParamRev)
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

// ReadFrom calls get with a view that satisfies o, as the client may see it, and returns its result.
func ReadFrom[T any](x *Exchange, o command.ReadOptions, get func(command.View) (T, error)) (result T, info command.ReadInfo, err error) {
	info, err = x.Store.Read(x.Context(), o, func(v command.View) (err error) {
		result, err = get(v)
		return err
	})
	return result, info, err
}

// SettingsHandler returns a handler that responds with the result of list.
func SettingsHandler[T any](list func(command.View) (T, error)) HandlerFunc {
	return func(x *Exchange) error {
		opts, err := x.ReadOptions()
		if err != nil {
			return err
		}
		all, info, err := ReadFrom(x, opts, list)
		if err != nil {
			return x.FailRead(&info, err)
		}
		return x.ReplyValue(all)
	}
}

// prefixReadOptions validates the prefix that a request lists, begins the listing, and returns its
// read options.
func (x *Exchange) prefixReadOptions(prefix string) (command.ReadOptions, error) {
	if err := cmp.Or(CheckKey(prefix), x.BeginListing(prefix)); err != nil {
		return command.ReadOptions{}, err
	}
	return x.ReadOptions()
}
