package http

import (
	"context"
	"strconv"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// awaitedJournals describes the journals that must have a write on disk before the node responds.
type awaitedJournals struct {
	names []string
	need  int // how many of names must have it; 0 for no wait
	wait  time.Duration
}

// parseJournaled parses the journaled parameter. A,B means both journals, and 2:A,B,C means any two
// of the three. It fails for an unknown journal, so that the error is reported before anything is
// written.
func (x *Exchange) parseJournaled() (a awaitedJournals, err error) {
	if !x.Query.Has(ParamJournaled) {
		return a, nil
	}
	if err := x.s.NotOnEdge("waiting for a journal"); err != nil {
		return a, err
	}
	if x.s.backup == nil {
		return a, command.ErrUnknownJournal
	}
	if a.names, a.need = command.ParseJournaled(x.Query.Get(ParamJournaled)); a.need == 0 {
		return a, BadRequest("Invalid journaled: " + strconv.Quote(x.Query.Get(ParamJournaled))).
			Advise("use vault,offsite to wait for both journals, or 2:a,b,c to wait for any two of three")
	}
	if a.wait, err = x.siteWait(); err != nil {
		return a, err
	}
	return a, x.KnowsJournals(a.names)
}

// AwaitJournals waits for the journals, and returns the names of those that have the revision on disk.
func (x *Exchange) AwaitJournals(names []string, need int, revision uint64, wait time.Duration) []string {
	ctx, cancel := context.WithCancel(x.Context())
	defer cancel()
	defer context.AfterFunc(x.s.stopping, cancel)()
	return x.s.backup.AwaitJournals(ctx, names, need, revision, wait)
}

// KnowsJournals returns an error unless the cluster has all the named journals.
func (x *Exchange) KnowsJournals(names []string) error {
	knows := func(v command.View) error { return command.KnowsJournals(v, names) }
	_, err := x.Store.Read(x.Context(), command.ReadOptions{Mode: command.ReadStale}, knows)
	// A new journal may not have reached this replica yet.
	if err != nil {
		_, err = x.Store.Read(x.Context(), command.ReadOptions{Mode: command.ReadConsistent}, knows)
	}
	return err
}
