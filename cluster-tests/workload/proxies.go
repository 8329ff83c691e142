package workload

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"sync/atomic"
	"time"

	"github.com/holdfast-db/holdfast/cluster-tests/history"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// Proxies is a workload whose clients neither retry nor choose a node. Each uses one holdfast proxy, which keeps being killed. It checks that:
//
//   - An increment is applied once if it is acknowledged, and at most once otherwise.
//   - A read includes all that was read or written through the same process of a proxy before.
//   - No two streams promise the lock for the same time, and fencing tokens rise.
type Proxies struct{ proxies []*Proxy }

// Proxy is a running holdfast proxy.
type Proxy struct {
	Node
	// Restart kills the process, and starts another.
	Restart func() error

	restarts atomic.Int64 // odd during a restart
}

// Proxied is the Op.Out of an "add" or a "read".
type Proxied struct {
	// Process counts the proxy's earlier restarts. It is -1 if the proxy was restarted during the request.
	Process  int64
	Revision uint64
}

// Promise is the Op.Out of a "hold". The client has relied on the lock between two times of the history.
type Promise struct {
	Fence       uint64
	From, Until time.Duration
}

const (
	proxiedCounters = "proxies/counters/"
	// meanProxyLife is the average time between two kills of a proxy.
	meanProxyLife = 15 * time.Second
)

// NewProxies returns a workload for the given proxies.
func NewProxies(proxies []*Proxy) *Proxies { return &Proxies{proxies} }

// Name implements Workload.
func (*Proxies) Name() string { return "proxies" }

// Setup implements Workload.
func (*Proxies) Setup(context.Context, *Env) error { return nil }

// Clients implements Workload. Each proxy has a writer, a reader, a holder of the lock and a killer.
func (w *Proxies) Clients(ctx context.Context, e *Env) {
	e.each(4*len(w.proxies), func(id int) {
		p, r := w.proxies[id/4], e.Rand(w.Name(), id)
		for seq := 0; retry.Sleep(ctx, slowPace/4); seq++ {
			op := history.Op{Workload: w.Name(), Client: id, Node: p.Name}
			switch id % 4 {
			case 0: // Each increment has a counter of its own.
				op.Name, op.In = "add", fmt.Sprintf("%s%d.%d", proxiedCounters, id, seq)
				p.request(ctx, e.History.Call(op), http.MethodPut, Key(op.In.(string))+"?incr=1", Response.Index)
			case 1:
				op.Name = "read"
				p.request(ctx, e.History.Call(op), http.MethodGet, Key("proxies/lock"), Response.Applied, http.StatusNotFound)
			case 2:
				op.Name = "hold"
				p.hold(ctx, e.History, e.History.Call(op), 1+r.IntN(3))
			case 3:
				if retry.Sleep(ctx, time.Duration(r.Int64N(int64(2*meanProxyLife)))) {
					op.Name = "kill"
					p.kill(e.History.Call(op))
				}
			}
		}
	})
}

func (p *Proxy) request(ctx context.Context, op *history.Pending, method, path string, revision func(Response) (uint64, error), settle ...int) {
	process := p.restarts.Load()
	a, err := p.Do(ctx, method, path, nil)
	if process%2 == 1 || process != p.restarts.Load() {
		process = -1
	}
	recordOutcome(op, a, err, func(a Response) (any, error) {
		n, err := revision(a)
		return Proxied{process, n}, err
	}, settle...)
}

func (p *Proxy) kill(op *history.Pending) {
	p.restarts.Add(1)
	defer p.restarts.Add(1)
	if err := p.Restart(); err != nil {
		op.Decided(Broken{err.Error()})
	} else {
		op.Decided(true)
	}
}

// hold waits for the lock, and releases it after the given number of lines. Its session is short, and has no lock delay to hide a late promise.
func (p *Proxy) hold(ctx context.Context, h *history.History, op *history.Pending, lines int) {
	req, _ := http.NewRequestWithContext(ctx, http.MethodPost, p.URL+"/v1/proxy/lock/proxies/lock?ttl=2s&lock_delay=0s", nil) // the URL is valid
	res, err := p.Client.Do(req)
	if err != nil {
		op.Refused(err.Error())
		return
	}
	defer res.Body.Close()
	var held Promise
	for in := bufio.NewScanner(res.Body); lines > 0 && in.Scan(); {
		var line struct {
			Fence uint64
			Until int64
		}
		if json.Unmarshal(in.Bytes(), &line) != nil || time.Now().UnixMilli() >= line.Until {
			continue
		}
		if held.Fence == 0 {
			held = Promise{Fence: line.Fence, From: h.Now()}
		}
		held.Until = h.Now() + time.Until(time.UnixMilli(line.Until))
		lines--
	}
	if held.Fence == 0 || ctx.Err() != nil { // The end of ctx has closed the stream at an unknown time.
		op.Refused(res.Status)
		return
	}
	if lines == 0 {
		held.Until = min(held.Until, h.Now())
	}
	op.Decided(held)
}

// Finish implements Workload. It reads all counters.
func (w *Proxies) Finish(ctx context.Context, e *Env) error {
	p := e.History.Call(history.Op{Workload: w.Name(), Client: 4 * len(w.proxies), Name: "last read"})
	a, err := e.doWithRetry(ctx, http.MethodGet, Key(proxiedCounters)+"?recurse&consistent", nil)
	if err != nil {
		return err
	}
	entries, err := a.Entries()
	values := map[string]string{}
	for _, entry := range entries {
		values[entry.Key] = string(entry.Value)
	}
	p.Decided(values)
	return err
}

// Check implements Workload.
func (*Proxies) Check(ops []history.Op) []Anomaly {
	return slices.Concat(broken(ops), notAddedOnce(ops), proxiedGoingBack(ops), overlappingPromises(ops))
}

func notAddedOnce(ops []history.Op) (found []Anomaly) {
	i := slices.IndexFunc(ops, func(o history.Op) bool { return o.Name == "last read" && o.Outcome == history.Decided })
	if i < 0 {
		return nil
	}
	for _, o := range ops {
		if o.Name != "add" {
			continue
		}
		switch value := ops[i].Out.(map[string]string)[o.In.(string)]; {
		case value == "" && o.Outcome == history.Decided:
			found = append(found, anomaly("lost write", "an acknowledged increment is missing", o))
		case value != "" && o.Outcome == history.Refused:
			found = append(found, anomaly("refused write happened", "a refused increment was applied", o))
		case value != "" && value != "1":
			found = append(found, anomaly("happened twice", "an increment was applied "+value+" times", o))
		}
	}
	return found
}

func proxiedGoingBack(ops []history.Op) (found []Anomaly) {
	for _, read := range ops {
		got, ok := read.Out.(Proxied)
		if !ok || read.Name != "read" || got.Process < 0 {
			continue
		}
		i := slices.IndexFunc(ops, func(o history.Op) bool {
			seen, ok := o.Out.(Proxied)
			precedes := ok && o.Node == read.Node && o.Return < read.Call
			return precedes && seen.Process == got.Process && seen.Revision > got.Revision
		})
		if i >= 0 {
			found = append(found, anomaly("read of the past", "a read through a proxy lacks a revision that the proxy has seen", ops[i], read))
		}
	}
	return found
}

func overlappingPromises(ops []history.Op) (found []Anomaly) {
	holds := slices.DeleteFunc(slices.Clone(ops), func(o history.Op) bool { _, ok := o.Out.(Promise); return !ok })
	slices.SortFunc(holds, func(a, b history.Op) int { return int(a.Out.(Promise).From - b.Out.(Promise).From) })
	for i := 1; i < len(holds); i++ {
		if before, after := holds[i-1].Out.(Promise), holds[i].Out.(Promise); after.From < before.Until || after.Fence <= before.Fence {
			found = append(found, anomaly("two holders", "a lock was granted during a promise, or with a lower fencing token", holds[i-1], holds[i]))
		}
	}
	return found
}
