package http

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// awaitedJournals is which journals are to have a write on disk before it is answered.
type awaitedJournals struct {
	names []string
	need  int // 0: the write waits for none
	wait  time.Duration
}

// parseJournaled reads journaled=A,B for all of these, and journaled=2:A,B,C for any two. A journal that does not exist is
// told of before anything is written.
func (x *exchange) parseJournaled() (a awaitedJournals, err error) {
	if !x.q.has(paramJournaled) {
		return a, nil
	}
	if len(x.r.URL.Query()["journaled"]) > 1 { // the first alone would pass for all
		return a, badRequest("Invalid journaled: it is given more than once").advise("write journaled=vault,offsite for both")
	}
	if x.s.cfg.Backups == nil {
		return a, command.ErrUnknownJournal
	}
	count, list, some := strings.Cut(x.q.get(paramJournaled), ":")
	if !some {
		list = count
	}
	a.names = slices.Compact(slices.Sorted(strings.FieldsSeq(strings.ReplaceAll(list, ",", " "))))
	if a.need = len(a.names); some {
		a.need, _ = strconv.Atoi(count)
	}
	if a.need < 1 || a.need > len(a.names) {
		return a, badRequest("Invalid journaled: " + strconv.Quote(x.q.get(paramJournaled))).advise("write vault,offsite for both, or 2:a,b,c for any two")
	}
	if a.wait, err = x.siteWait(); err != nil {
		return a, err
	}
	return a, x.knowsJournals(a.names)
}

// awaitJournals waits for the journals, and says in headers which have the revision. The write was decided, so nothing that
// goes wrong here is an error of it.
func (x *exchange) awaitJournals(a awaitedJournals, revision uint64) {
	ctx, cancel := context.WithCancel(x.r.Context())
	defer cancel()
	defer context.AfterFunc(x.s.stopping, cancel)()
	have := x.s.cfg.Backups.AwaitJournals(ctx, a.names, a.need, revision, a.wait)
	h := x.w.Header()
	h["X-Holdfast-Journaled"] = []string{strings.Join(have, ",")}
	if len(have) < a.need {
		h["X-Holdfast-Await"] = []string{"timeout"}
		h["X-Holdfast-Journal-Timeout"] = []string{fmt.Sprintf("%v; the write is committed, and on the disks of %d of the %d journals needed", a.wait, len(have), a.need)}
	}
}
