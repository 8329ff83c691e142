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
	if x.s.cfg.Backups == nil {
		return a, command.ErrUnknownJournal
	}
	if a.names, a.need = command.ParseJournaled(x.Query.Get(ParamJournaled)); a.need == 0 {
		return a, BadRequest("Invalid journaled: " + strconv.Quote(x.Query.Get(ParamJournaled))).Advise("use vault,offsite to wait for both journals, or 2:a,b,c to wait for any two of three")
	}
	if a.wait, err = x.siteWait(); err != nil {
		return a, err
	}
	return a, x.KnowsJournals(a.names)
}

// awaitJournals waits for the journals, and returns the names of those that have the revision on disk.
func (x *Exchange) awaitJournals(a awaitedJournals, revision uint64) []string {
	ctx, cancel := context.WithCancel(x.Context())
	defer cancel()
	defer context.AfterFunc(x.s.stopping, cancel)()
	return x.s.cfg.Backups.AwaitJournals(ctx, a.names, a.need, revision, a.wait)
}
