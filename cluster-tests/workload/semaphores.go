package workload

import (
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"strings"

	"github.com/holdfast-db/holdfast/cluster-tests/history"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// Semaphores is a workload that follows Consul's semaphore recipe. Each contender locks its own key
// with its session. The key .lock lists the holders, and is changed only by compare-and-set. To
// acquire a seat, a client removes the holders whose contender key is no longer locked, and adds
// itself if there is room.
//
// In the order of the cluster's list of changes, it checks that the number of holders never exceeds
// the limit. A client holds a seat from the compare-and-set that added it until it removes itself
// or its contender key is unlocked. It also checks that no successful compare-and-set was based on
// an outdated list, and the session guarantees listed in sessions.go.
type Semaphores struct{ sessionWorkload }

// NewSemaphores returns a new Semaphores workload.
func NewSemaphores() *Semaphores { return &Semaphores{} }

// Name implements Workload.
func (*Semaphores) Name() string { return "semaphores" }

const (
	// semaphores is the number of semaphores, and seats is the limit of each.
	semaphores = 2
	seats      = 2
)

// Seats is the value of a .lock key: the list of holders.
type Seats struct {
	Limit   int
	Holders map[string]bool // by session ID
	// These fields describe the write that stored this list. Writer is a unique ID of the write.
	// Session is the session that took a seat, if In is true, or gave it up. Based is the
	// ModifyIndex of the list that the client had read.
	Writer, Session string
	In              bool
	Based           uint64
}

// Swap is the Op.In of a compare-and-set on a list of holders.
type Swap struct {
	Key string
	Seats
}

// Clients implements Workload.
func (w *Semaphores) Clients(ctx context.Context, e *Env) {
	e.holders(ctx, w.Name(), max(e.Clients, seats+1), func(*rand.Rand) Session {
		return Session{TTL: w.ttl, Behavior: "delete"}
	}, (*holder).contend)
}

// contend takes and gives up a seat a few times, and then destroys the session or lets it expire.
func (h *holder) contend(ctx context.Context) {
	dir := fmt.Sprintf("semaphores/%d/", h.r.IntN(semaphores))
	if !h.grab(ctx, "acquire", LockRequest{dir + h.session, h.session, h.value("contender")}).OK {
		return
	}
	for range 1 + h.r.IntN(3) {
		if !h.swap(ctx, dir, true) {
			return
		}
		for range h.r.IntN(4) {
			h.e.Pause(ctx, h.r)
			if !h.keep(ctx) {
				return
			}
		}
		switch h.r.IntN(5) {
		case 0: // vanish, so that the seat is freed only when the session expires
			return
		case 1:
			h.destroy(ctx, h.session)
			return
		}
		if !h.swap(ctx, dir, false) {
			return
		}
	}
	h.destroy(ctx, h.session)
}

// swap takes a seat if the boolean argument is true, and otherwise gives it up. It retries until it
// succeeds, the session is gone, or ctx is done.
func (h *holder) swap(ctx context.Context, dir string, in bool) (done bool) {
	for ; ctx.Err() == nil && h.keep(ctx); h.e.Pause(ctx, h.r) {
		list, ok := h.list(ctx, dir)
		if !ok {
			retry.Sleep(ctx, h.TTL/50)
			continue
		}
		list.Limit, list.Writer, list.Session, list.In = seats, h.value(""), h.session, in
		delete(list.Holders, h.session)
		if in {
			if len(list.Holders) >= seats {
				retry.Sleep(ctx, h.TTL/50)
				continue
			}
			list.Holders[h.session] = true
		}
		s := Swap{dir + ".lock", list}
		body, err := json.Marshal(list)
		if err != nil {
			panic(err) // strings and numbers always marshal
		}
		h.ask(ctx, "swap", s, http.MethodPut, Key(s.Key)+fmt.Sprintf("?cas=%d", s.Based), body, func(p *history.Pending, a Response, err error) {
			recordOutcome(p, a, err, func(a Response) (any, error) {
				done = a.True()
				index, err := a.Index()
				return LockResult{OK: done, Index: index}, err
			})
		})
		if done {
			return true
		}
	}
	return false
}

// list reads the list of holders, and drops those whose contender key is not locked.
func (h *holder) list(ctx context.Context, dir string) (s Seats, ok bool) {
	h.ask(ctx, "list", dir, http.MethodGet, Key(dir)+"?recurse&consistent", nil, func(p *history.Pending, a Response, err error) {
		recordOutcome(p, a, err, func(a Response) (any, error) {
			entries, err := a.Entries()
			if err != nil {
				return nil, err
			}
			s.Holders = map[string]bool{}
			alive := map[string]bool{}
			for _, e := range entries {
				alive[e.Session] = e.Session != ""
				if e.Key == dir+".lock" {
					s.Based = e.ModifyIndex
					if err := json.Unmarshal(e.Value, &s); err != nil {
						return nil, err
					}
					s.Based = e.ModifyIndex
				}
			}
			for session := range s.Holders {
				if !alive[session] {
					delete(s.Holders, session)
				}
			}
			ok = true
			return s, nil
		})
	})
	return s, ok
}

// Finish implements Workload. It waits for all sessions to expire, and then verifies that every
// semaphore can be acquired.
func (w *Semaphores) Finish(ctx context.Context, e *Env) error {
	if err := e.awaitExpiry(ctx, w.Name(), w.ttl); err != nil {
		return err
	}
	c := e.sessionClient(w.Name(), finalClient)
	for i := range semaphores {
		dir := fmt.Sprintf("semaphores/%d/", i)
		c.checkFree(ctx, dir, Session{TTL: w.ttl, Behavior: "delete"}, w.ttl+expirySlack, func(h *holder) bool {
			limited, cancel := context.WithTimeout(ctx, w.ttl+expirySlack)
			defer cancel()
			return h.grab(ctx, "acquire", LockRequest{dir + h.session, h.session, h.value("contender")}).OK && h.swap(limited, dir, true)
		})
	}
	return e.readAllLogs(ctx, w.Name())
}

// Check implements Workload.
func (w *Semaphores) Check(ops []history.Op) []Anomaly {
	swaps := map[string]history.Op{} // by Writer
	for _, o := range ops {
		if s, ok := o.In.(Swap); ok {
			swaps[s.Writer] = o
		}
	}
	there := map[string]uint64{}         // index of each swap in the log
	in := map[string]map[string]uint64{} // by semaphore and session, the index at which the seat was taken
	modified := map[string]uint64{}      // last index of each semaphore's list
	l, ok, found := checkHolders(ops, func(t *lockChecker, c Change) {
		dir, name, _ := strings.Cut(strings.TrimPrefix(c.KV.Key, "semaphores/"), "/")
		if in[dir] == nil {
			in[dir] = map[string]uint64{}
		}
		if name == ".lock" {
			t.swapped(c, dir, swaps, in[dir], modified, there)
		} else if c.Op == "delete" || c.KV.Session == "" {
			delete(in[dir], name)
		}
	})
	if !ok {
		return found
	}
	for _, o := range ops {
		if s, ok := o.In.(Swap); ok {
			if got, ok := o.Out.(LockResult); ok && got.Index >= l.From &&
				((got.OK && there[s.Writer] != got.Index) || (!got.OK && there[s.Writer] > 0)) {
				found = append(found, anomaly("acknowledged but not so", fmt.Sprintf("the log has it at index %d", there[s.Writer]), o))
			}
		}
		if o.Name == "free" && o.Out == false {
			found = append(found, anomaly("never free", "nobody is in, and nobody gets in", o))
		}
	}
	return found
}

// swapped checks a change to a semaphore's list of holders. It also updates the map passed as in,
// which holds, for each session with a seat, the index at which the session took it.
func (t *lockChecker) swapped(c Change, dir string, swaps map[string]history.Op, in, modified, there map[string]uint64) {
	var s Seats
	o, ok := history.Op{}, json.Unmarshal(c.KV.Value, &s) == nil
	if ok {
		o, ok = swaps[s.Writer]
	}
	if !ok {
		t.broken("out of nothing", fmt.Sprintf("nobody wrote %q", c.KV.Value), c)
		return
	}
	before, known := modified[dir]
	if o.Outcome == history.Refused {
		t.broken("refused but there", "the compare-and-set was refused", c, o)
	} else if (known || t.whole) && s.Based != before {
		t.broken("lost update", fmt.Sprintf("it was made of the list of index %d, in place of that of %d", s.Based, before), c, o)
	}
	modified[dir], there[s.Writer] = c.Index, c.Index
	delete(in, s.Session)
	if contender := t.keys["semaphores/"+dir+"/"+s.Session]; s.In && contender != nil && contender.now.Session != "" {
		in[s.Session] = c.Index
	}
	if len(in) > seats {
		t.broken("too many", fmt.Sprintf("%d are in, since %v", len(in), in), c, o)
	}
}
