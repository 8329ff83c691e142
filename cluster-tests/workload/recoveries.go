package workload

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cluster-tests/history"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// Recoveries is an operator who restores snapshot files, undoes changes and promotes a site while other
// workloads run. It has no clients of its own: a test calls its methods, one at a time.
//
// It records the revision at which each recovery took effect, and the keys before and after. Its own
// checker verifies that the recovery changed exactly what it should, and the checkers of the other
// workloads continue from the recorded state. The cluster must not compact its history.
type Recoveries struct {
	e *Env
	// members are the members that have not been lost with their site.
	members []*Node
	// longSessions are the sessions of TryLongLock.
	longSessions []string
}

// NewRecoveries returns an operator, and the workloads to start, which include the operator.
func NewRecoveries() (*Recoveries, []Workload) {
	w := &Recoveries{}
	return w, []Workload{w, crossed{NewQueues(), w}, crossed{NewExpiry(), w}, crossed{NewIncrements(), w}, crossed{NewFeeds(), w}}
}

// recoverable is a workload with a checker that knows what each recovery may change.
type recoverable interface {
	Workload
	checkAcross(ops []history.Op, past timeline) []Anomaly
}

// crossed is a workload that runs together with an operator.
type crossed struct {
	recoverable
	operator *Recoveries
}

// Check implements Workload.
func (c crossed) Check(ops []history.Op) []Anomaly {
	return c.checkAcross(ops, newTimeline(c.operator.e.History.Ops(c.operator.Name())))
}

// Name implements Workload.
func (*Recoveries) Name() string { return "recoveries" }

// Setup implements Workload.
func (w *Recoveries) Setup(_ context.Context, e *Env) error {
	w.e, w.members = e, e.Members()
	return nil
}

// Clients implements Workload.
func (*Recoveries) Clients(context.Context, *Env) {}

// Finish implements Workload. It destroys the sessions whose expiry Queues does not wait for.
func (w *Recoveries) Finish(ctx context.Context, _ *Env) error {
	for _, id := range w.longSessions {
		if _, err := w.do(ctx, http.MethodPut, "/v1/session/destroy/"+id); err != nil {
			return err
		}
	}
	return nil
}

const (
	// markerKey is deleted after the point to which a recovery returns. It therefore shows whether the
	// recovery took effect, even if the response was lost.
	markerKey = "recoveries/marker"
	// epochGap is the documented unit of the jump of the revision at a promotion.
	epochGap = 1 << 32
)

// do sends a request to the remaining members until one of them serves it.
func (w *Recoveries) do(ctx context.Context, method, path string) (Response, error) {
	return (&Env{Nodes: w.members}).doWithRetry(ctx, method, path, nil)
}

// index is like do, but returns the index of the response.
func (w *Recoveries) index(ctx context.Context, method, path string) (uint64, error) {
	a, err := w.do(ctx, method, path)
	if err != nil {
		return 0, err
	}
	return a.Index()
}

// stateAt reads all keys at a revision.
func (w *Recoveries) stateAt(ctx context.Context, revision uint64) (State, error) {
	a, err := w.do(ctx, http.MethodGet, fmt.Sprint(Key(""), "?recurse&consistent&rev=", revision))
	var keys []StoredKey
	if err == nil {
		err = json.Unmarshal(a.Body, &keys)
	}
	state := State{}
	for _, k := range keys {
		state[k.Key] = k
	}
	return state, err
}

// Rewind saves a snapshot file, lets all workloads write, and then returns to the saved revision with a
// Restore or an Undo through the node n. The function during must call request, and may inject faults
// meanwhile, which it must heal before it returns. Rewind returns nil if the request had no effect.
func (w *Recoveries) Rewind(ctx context.Context, kind RecoveryKind, n *Node, during func(request func()) error) (*Recovery, error) {
	r := &Recovery{Kind: kind}
	file, err := w.prepare(ctx, r)
	if err != nil {
		return nil, err
	}
	var p *history.Pending
	faults := len(w.e.History.Faults())
	if err := during(func() {
		p = w.e.History.Call(history.Op{Workload: w.Name(), Node: n.Name, Name: string(kind), In: r.To})
		r.request(ctx, n, file)
	}); err != nil {
		return nil, err
	}
	r.Disturbed = len(w.e.History.Faults()) > faults
	if err := w.inspect(ctx, r); err != nil {
		return nil, err
	}
	p.Decided(*r)
	if r.At == 0 {
		return nil, nil
	}
	return r, nil
}

// prepare chooses the revision to return to, and returns its snapshot file once there are writes to discard.
func (w *Recoveries) prepare(ctx context.Context, r *Recovery) (file []byte, err error) {
	if _, err := w.do(ctx, http.MethodPut, Key(markerKey)); err != nil {
		return nil, err
	}
	saved, err := w.do(ctx, http.MethodGet, "/v1/snapshot?consistent")
	if err != nil {
		return nil, err
	}
	if r.To, err = saved.Index(); err != nil {
		return nil, err
	}
	if r.Earlier, err = w.stateAt(ctx, r.To); err != nil {
		return nil, err
	}
	if err := w.e.AwaitWrites(ctx, CrossedWrites...); err != nil {
		return nil, err
	}
	if r.Planned, err = w.index(ctx, http.MethodDelete, Key(markerKey)); err != nil {
		return nil, err
	}
	r.Log, err = readLog(ctx, w.members[0], "feeds/", r.Planned)
	return saved.Body, err
}

// request sends a restore or an undo once, and notes what the response says.
func (r *Recovery) request(ctx context.Context, n *Node, file []byte) {
	if r.Kind == Restore {
		if a, err := n.Do(ctx, http.MethodPut, "/v1/snapshot", file); err == nil && a.Status == http.StatusOK {
			r.Acknowledged, _ = a.Index() // the Restores workload checks the header
		}
		return
	}
	a, _ := n.Do(ctx, http.MethodPut, fmt.Sprint("/v1/undo/?force&rev=", r.To), nil) // a partial response may have the plan
	var lines struct {
		Plan    command.UndoPlan
		Summary command.UndoSummary
	}
	for line := range bytes.Lines(a.Body) {
		_ = json.Unmarshal(line, &lines)
	}
	r.Planned, r.Acknowledged = max(r.Planned, lines.Plan.Index), lines.Summary.Index
}

// inspect finds out whether and when a restore or an undo took effect, and reads the keys around it.
func (w *Recoveries) inspect(ctx context.Context, r *Recovery) error {
	if r.Acknowledged == 0 {
		retry.Sleep(ctx, RequestTimeout) // the write may still be on its way to the leader
	}
	a, err := w.do(ctx, http.MethodGet, Key(markerKey)+"?consistent")
	marker, malformed := a.Entries()
	if err = cmp.Or(err, malformed); err != nil || len(marker) == 0 {
		return err
	}
	log, err := readLog(ctx, w.members[0], "", 0)
	if err != nil {
		return err
	}
	r.At = log.From - 1
	if r.Kind == Undo {
		r.At = marker[0].ModifyIndex // there are few enough keys for one transaction
		for _, c := range log.Changes {
			if r.Planned < c.Index && c.Index < r.At {
				r.Meanwhile = append(r.Meanwhile, c.KV.Key)
			}
		}
		if r.Before, err = w.stateAt(ctx, r.At-1); err != nil {
			return err
		}
	}
	r.After, err = w.stateAt(ctx, r.At)
	return err
}

// Promote promotes the site of the first of the surviving members, as soon as they agree that the home
// site is lost.
func (w *Recoveries) Promote(ctx context.Context, survivors []*Node) error {
	ctx, cancel := context.WithTimeout(ctx, writesTimeout)
	defer cancel()
	w.members = survivors
	r, n := Recovery{Kind: Promotion}, survivors[0]
	api, err := client.New(client.Config{Addresses: []string{n.URL}, HTTP: n.Client})
	if err != nil {
		return err
	}
	for _, m := range survivors {
		s, err := m.Status(ctx)
		if err != nil {
			return err
		}
		r.To = max(r.To, s.Applied)
	}
	p := w.e.History.Call(history.Op{Workload: w.Name(), Node: n.Name, Name: string(r.Kind), In: n.Site})
	if err := untilSettled(ctx, func() error {
		plan, _, err := api.PromoteSite(ctx, n.Site, "", false)
		if err == nil {
			_, _, err = api.PromoteSite(ctx, n.Site, plan.Confirm, false)
		}
		return err
	}); err != nil {
		return err
	}
	if err := AwaitLeaderContact(ctx, survivors); err != nil {
		return err
	}
	// The new home site must have all that a survivor had applied, and may have found more in a log.
	for ; ; r.To++ {
		a, err := n.Do(ctx, http.MethodGet, fmt.Sprint(Key(markerKey), "?consistent&min_index=", r.To+1), nil)
		if err == nil && a.Status == http.StatusGone {
			break
		}
		if _, failed := a.Entries(); cmp.Or(err, failed, ctx.Err()) != nil {
			return fmt.Errorf("find the last revision before the promotion: %w", errors.Join(err, failed, ctx.Err()))
		}
	}
	s, err := n.Status(ctx)
	if err != nil {
		return err
	}
	r.At = r.To + (s.Applied-r.To)/epochGap*epochGap
	if r.Earlier, err = w.stateAt(ctx, r.To); err != nil {
		return err
	}
	if r.After, err = w.stateAt(ctx, r.At); err == nil {
		p.Decided(r)
	}
	return err
}

// TryLongLock makes one attempt to acquire a lock of Queues with a new session, whose TTL outlasts a promotion.
// The TTLs of the regular clients are too short for that.
func (w *Recoveries) TryLongLock(ctx context.Context, members []*Node) bool {
	c := (&Env{Nodes: members, History: w.e.History}).sessionClient(NewQueues().Name(), finalClient+2)
	session, ok := c.open(ctx, Session{TTL: 15 * time.Second, Behavior: "release"})
	if ok {
		w.longSessions = append(w.longSessions, session)
	}
	return ok && c.grab(ctx, "acquire", LockRequest{"queues/lock/long", session, "held"}).OK
}

// CrossedWrites are the writes, by workload and request, that each recovery must interrupt.
var CrossedWrites = []string{"queues lock", "queues acquire", "expiry put", "increments incr", "feeds edit"}

// writesTimeout is how long a healthy cluster may take to serve each kind of write.
const writesTimeout = 3 * time.Minute

// AwaitWrites waits until a new write of each kind has succeeded, so that a test cannot pass with idle or
// stuck clients. The kinds are named as in CrossedWrites.
func (e *Env) AwaitWrites(ctx context.Context, kinds ...string) error {
	for since := e.History.Now(); ; {
		missing := missingWrites(e.History.Ops(""), since, kinds)
		if len(missing) == 0 {
			return nil
		}
		if e.History.Now()-since > writesTimeout || !retry.Sleep(ctx, 2*slowPace) {
			return fmt.Errorf("these writes have not succeeded since %v: %q", since, missing)
		}
	}
}

// missingWrites returns the kinds of write of which none that was sent after since has succeeded.
func missingWrites(ops []history.Op, since time.Duration, kinds []string) []string {
	missing := map[string]bool{}
	for _, kind := range kinds {
		missing[kind] = true
	}
	for _, o := range ops {
		succeeded := o.Outcome == history.Decided
		switch out := o.Out.(type) {
		case LockResult:
			succeeded = out.OK && slices.Contains(queuedLocks, o.In.(LockRequest).Key)
		case Incremented:
			succeeded = out.OK
		}
		if succeeded && o.Call > since {
			delete(missing, o.Workload+" "+o.Name)
		}
	}
	return slices.Sorted(maps.Keys(missing))
}
