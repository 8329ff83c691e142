// Package history records the requests that clients sent to a cluster, their responses, and the
// faults injected meanwhile, all on one clock. It does not check anything; the checkers are in
// package workload.
package history

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"math"
	"slices"
	"sync"
	"time"
)

// Outcome is what a client knows about the effect of its request.
type Outcome uint8

const (
	// Unknown means that the request may have taken effect or may still do so. It is also the
	// outcome of a request that has no response yet.
	Unknown Outcome = iota
	// Decided means that the node returned a definite result, which is in Op.Out.
	Decided
	// Refused means that the request certainly had no effect.
	Refused
)

func (o Outcome) String() string { return [...]string{"unknown", "decided", "refused"}[o] }

// MarshalText implements encoding.TextMarshaler.
func (o Outcome) MarshalText() ([]byte, error) { return []byte(o.String()), nil }

// Never is the Op.Return of a request whose outcome is unknown.
const Never time.Duration = math.MaxInt64

// Op is one client request and its outcome.
type Op struct {
	// ID numbers the requests of a history from 0, in the order of their calls.
	ID       int    `json:"id"`
	Workload string `json:"workload"`
	// Client identifies the client within its workload. A client sends one request at a time.
	Client int `json:"client"`
	// Node is the node to which the request was sent.
	Node string `json:"node"`
	// Forgot is the number of times that the node had lost state before the request. See
	// History.RecordStateLoss.
	Forgot int `json:"forgot,omitempty"`
	// Name is the kind of request, as defined by the workload.
	Name string `json:"op"`
	// Call and Return are times on the history's monotonic clock. A request is known to precede
	// another only if it returned before the other was called.
	Call    time.Duration `json:"call"`
	Return  time.Duration `json:"return"`
	Outcome Outcome       `json:"outcome"`
	// In and Out have types defined by the workload. Out is nil unless Outcome is Decided.
	In  any `json:"in,omitempty"`
	Out any `json:"out,omitempty"`
	// Why is the error that the client got if Outcome is not Decided.
	Why string `json:"why,omitempty"`
}

// Incarnation identifies the node that served the request. The identity changes each time the node
// loses state, so that checkers do not compare responses from before and after the loss.
func (o Op) Incarnation() string {
	if o.Forgot == 0 {
		return o.Node
	}
	return fmt.Sprintf("%s (%d)", o.Node, o.Forgot)
}

// Before reports whether o returned before p was called.
func (o Op) Before(p Op) bool { return o.Return < p.Call }

func (o Op) String() string {
	ret := "never"
	if o.Return != Never {
		ret = o.Return.Round(time.Microsecond).String()
	}
	s := fmt.Sprintf("[%v %s] %s client %d at %s: %s %+v", o.Call.Round(time.Microsecond), ret, o.Workload, o.Client, o.Node, o.Name, o.In)
	if o.Outcome == Decided {
		return fmt.Sprintf("%s -> %+v", s, o.Out)
	}
	return fmt.Sprintf("%s -> %s (%s)", s, o.Outcome, o.Why)
}

// Fault records one fault that was injected into the cluster.
type Fault struct {
	Name string `json:"fault"`
	// On describes the affected members and the fault's parameters.
	On   string        `json:"on"`
	From time.Duration `json:"from"`
	To   time.Duration `json:"to"`
}

// History collects requests and faults. It is safe for concurrent use.
type History struct {
	// Observe, if not nil, is called with each request when its outcome is recorded, on the
	// client's goroutine. It must be set before the first request.
	Observe func(Op)

	began time.Time

	mu       sync.Mutex
	ops      []*Op
	faults   []Fault
	requests []Request
	forgot   map[string]int // number of state losses, by node
}

// New returns an empty history whose clock starts now.
func New() *History { return &History{began: time.Now()} }

// Now returns the current time on the history's clock.
func (h *History) Now() time.Duration { return time.Since(h.began) }

// Call records that a request is about to be sent. The caller records the outcome by calling
// Decided, Refused or Unknown on the result, at most once. Until then the outcome is unknown.
func (h *History) Call(o Op) *Pending {
	h.mu.Lock()
	defer h.mu.Unlock()
	o.ID, o.Call, o.Return, o.Outcome, o.Forgot = len(h.ops), h.Now(), Never, Unknown, h.forgot[o.Node]
	h.ops = append(h.ops, &o)
	return &Pending{h, &o}
}

// Pending is a request whose outcome has not been recorded yet.
type Pending struct {
	h *History
	o *Op
}

// Called returns the time at which the request was sent.
func (p *Pending) Called() time.Duration { return p.o.Call }

// Decided records the request's result.
func (p *Pending) Decided(out any) { p.end(Decided, out, "") }

// Refused records that the request certainly had no effect, and why.
func (p *Pending) Refused(why string) { p.end(Refused, nil, why) }

// Unknown records that the request may have taken effect or may still do so. Its return time stays
// Never.
func (p *Pending) Unknown(why string) { p.end(Unknown, nil, why) }

func (p *Pending) end(outcome Outcome, out any, why string) {
	p.h.mu.Lock()
	p.o.Outcome, p.o.Out, p.o.Why = outcome, out, why
	if p.o.Forgot != p.h.forgot[p.o.Node] {
		// The node lost state while the request was in flight, and the request may have been
		// retried. Either incarnation could have responded, so give it an incarnation of its own.
		p.o.Forgot = -p.o.ID
	}
	if outcome != Unknown {
		p.o.Return = p.h.Now()
	}
	o := *p.o
	p.h.mu.Unlock()
	if p.h.Observe != nil {
		p.h.Observe(o)
	}
}

// RecordStateLoss records that a stopped node may restart with older state than it has shown to
// clients, for example because a power loss dropped unsynced data. Checkers that compare a node's
// responses with its earlier ones must group them by Op.Incarnation.
func (h *History) RecordStateLoss(node string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.forgot == nil {
		h.forgot = map[string]int{}
	}
	h.forgot[node]++
}

// RecordFault records a fault that has ended. from and to are values of time.Now.
func (h *History) RecordFault(name, on string, from, to time.Time) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.faults = append(h.faults, Fault{Name: name, On: on, From: from.Sub(h.began), To: to.Sub(h.began)})
}

// Ops returns copies of a workload's requests in the order of their calls. If workload is "", it
// returns the requests of all workloads.
func (h *History) Ops(workload string) []Op {
	h.mu.Lock()
	defer h.mu.Unlock()
	var ops []Op
	for _, o := range h.ops {
		if workload == "" || o.Workload == workload {
			ops = append(ops, *o)
		}
	}
	return ops
}

// Faults returns copies of the faults in the order in which they were recorded.
func (h *History) Faults() []Fault {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.Clone(h.faults)
}

// Write writes the history as JSON lines, first the faults and then the requests. Times are in
// nanoseconds since the start of the history.
func (h *History) Write(w io.Writer) error {
	out := bufio.NewWriter(w)
	lines := json.NewEncoder(out)
	for _, f := range h.Faults() {
		if err := lines.Encode(f); err != nil {
			return err
		}
	}
	for _, o := range h.Ops("") {
		if err := lines.Encode(o); err != nil {
			return err
		}
	}
	return out.Flush()
}
