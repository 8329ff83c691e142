package progress

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/holdfast-db/holdfast/cluster-tests/fault"
	"github.com/holdfast-db/holdfast/cluster-tests/workload"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

const (
	interval     = 250 * time.Millisecond // between two requests of one kind to one node
	healthyFor   = 3 * time.Second        // a cluster must be healthy for this long before a check
	recoverLimit = 45 * time.Second       // the longest wait for a healthy cluster
	minLarge     = 4 << 10
)

// load sets how often each node gets a large write, and the maximum size of that write.
type load struct {
	every   time.Duration
	maxSize int
}

var (
	normalLoad = load{2 * interval, 100 << 10}
	// TCP needs many round trips to reach a high rate, so a distant learner could not keep up with
	// the normal load.
	distantLoad = load{8 * interval, 8 << 10}
)

// Monitor implements fault.Monitor with requests to the HTTP API. It writes only keys under
// "progress/". One goroutine at a time may call its methods.
type Monitor struct {
	// Anomalies are the violations found so far.
	Anomalies []workload.Anomaly
	// Checked names the faults during which progress was checked.
	Checked []string
	// Skipped has an error for each fault that was not checked because the cluster was unhealthy.
	Skipped []error

	nodes     []*workload.Node
	tolerance Tolerance
	rand      *rand.Rand
	noise     []byte            // incompressible data for large values
	modes     map[string]string // mode of each node when the cluster was last found healthy
}

var _ fault.Monitor = (*Monitor)(nil)

// NewMonitor returns a monitor for a cluster of the given nodes.
func NewMonitor(nodes []*workload.Node, seed uint64, t Tolerance) *Monitor {
	m := &Monitor{nodes: nodes, tolerance: t, rand: rand.New(rand.NewPCG(seed, 0x70726f67)), noise: make([]byte, 1<<20)}
	_, _ = rand.NewChaCha8([32]byte{}).Read(m.noise) // never fails
	return m
}

// AwaitHealthy implements fault.Monitor.
func (m *Monitor) AwaitHealthy(ctx context.Context, fault string) bool {
	err := m.Recovered(ctx)
	if err != nil {
		m.Skipped = append(m.Skipped, fmt.Errorf("progress was not checked during %s: %w", fault, err))
	}
	return err == nil
}

// Recovered waits until every node has been ready and has served writes and reads for a few
// seconds, without a change of roles. It returns an error if that takes too long.
func (m *Monitor) Recovered(ctx context.Context) error {
	giveUp, since := time.Now().Add(recoverLimit), time.Now()
	problem := errors.New("roles keep changing")
	for m.modes = nil; ctx.Err() == nil && time.Now().Before(giveUp); retry.Sleep(ctx, 2*interval) {
		modes, err := m.health(ctx)
		switch {
		case err != nil:
			problem, m.modes = err, nil
		case !maps.Equal(modes, m.modes):
			since, m.modes = time.Now(), modes
		case time.Since(since) >= healthyFor:
			return nil
		}
	}
	return fmt.Errorf("the cluster is not healthy after %v: %w", recoverLimit, problem)
}

// health returns the mode of each node, or an error if one of them does not serve.
func (m *Monitor) health(ctx context.Context) (map[string]string, error) {
	ctx, cancel := context.WithTimeout(ctx, writeLimit)
	defer cancel()
	modes := map[string]string{}
	for _, n := range m.nodes {
		for _, k := range []kind{readiness, smallWrite, consistentRead} {
			if err := send(ctx, n, k, nil); err != nil {
				return nil, fmt.Errorf("%s at %s: %w", k, n, err)
			}
		}
		s, err := n.Status(ctx)
		if err != nil {
			return nil, fmt.Errorf("status of %s: %w", n, err)
		}
		modes[n.Name] = s.Mode
	}
	return modes, nil
}

// Observe implements fault.Monitor. Requests are sent at a fixed rate, without waiting for earlier
// ones, so that one request that hangs does not hide the cluster's recovery.
func (m *Monitor) Observe(ctx context.Context, name string, impact fault.Impact, until time.Time, check bool) {
	r := &recorder{began: time.Now(), modes: map[string]string{}}
	r.impact, r.length = impact, until.Sub(r.began)
	for _, n := range m.nodes {
		r.modes[n.Name] = m.modes[n.Name]
		if (check && m.modes[n.Name] != "learner") || (!check && n.Voter) {
			r.voters = append(r.voters, n.Name)
		}
	}
	during, cancel := context.WithDeadline(ctx, until)
	defer cancel()
	var running sync.WaitGroup
	for _, n := range m.nodes {
		running.Go(func() { r.followMode(during, n) })
	}
	for tick := time.Duration(0); during.Err() == nil; tick += interval {
		for _, n := range m.nodes {
			for k, value := range m.due(&r.observation, n.Name, tick) {
				running.Go(func() { r.send(during, n, k, value) })
			}
		}
		retry.Sleep(during, tick+interval-time.Since(r.began))
	}
	running.Wait()
	if !check || ctx.Err() != nil {
		return
	}
	m.Checked = append(m.Checked, name)
	for _, a := range r.check(m.tolerance) {
		a.Text = fmt.Sprintf("during %s: %s", name, a.Text)
		m.Anomalies = append(m.Anomalies, a)
	}
}

// due returns the requests to send to a node at one tick, with the values to write.
func (m *Monitor) due(o *observation, node string, tick time.Duration) map[kind][]byte {
	isVoter := slices.Contains(o.voters, node)
	if !isVoter && node != o.impact.Member {
		return nil
	}
	requests, l := map[kind][]byte{smallWrite: []byte("x"), readiness: nil}, normalLoad
	if o.impact.RoundTrip > 0 {
		l = distantLoad
	}
	if tick%l.every == 0 {
		size := int(minLarge * math.Pow(float64(l.maxSize)/minLarge, m.rand.Float64()))
		requests[largeWrite] = m.noise[m.rand.IntN(len(m.noise)-size):][:size]
	}
	switch {
	case tick%(2*interval) == 0:
	case isVoter:
		requests[defaultRead] = nil
	default:
		requests[staleRead], requests[consistentRead] = nil, nil
	}
	return requests
}

// send makes one request and returns an error unless it succeeds.
func send(ctx context.Context, n *workload.Node, k kind, value []byte) error {
	method, path := http.MethodGet, workload.Key("progress/small/"+n.Name)
	switch k {
	case smallWrite:
		method = http.MethodPut
	case largeWrite:
		method, path = http.MethodPut, workload.Key("progress/large/"+n.Name)
	case staleRead:
		path += "?stale"
	case consistentRead:
		path += "?consistent"
	case readiness:
		path = "/readyz"
	}
	a, err := n.DoContext(ctx, method, path, value)
	// A restore may have removed the key.
	if absent := a.Status == http.StatusNotFound && method == http.MethodGet && k != readiness; err == nil && a.Status != http.StatusOK && !absent {
		err = fmt.Errorf("status %d: %.200q", a.Status, a.Body)
	}
	return err
}

// recorder builds an observation from concurrent requests.
type recorder struct {
	began time.Time

	mu sync.Mutex // guards modes, and the requests and changes of the observation
	observation
	modes map[string]string
}

func (r *recorder) send(ctx context.Context, n *workload.Node, k kind, value []byte) {
	start := time.Since(r.began)
	err := send(ctx, n, k, value)
	result := request{node: n.Name, kind: k, start: start, end: min(time.Since(r.began), r.length), ok: err == nil}
	switch {
	case err != nil && ctx.Err() != nil:
		result.detail = "no response before the fault ended"
	case err != nil:
		result.detail = err.Error()
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.requests = append(r.requests, result)
}

// followMode records each change of a node's mode until ctx ends.
func (r *recorder) followMode(ctx context.Context, n *workload.Node) {
	for ; ctx.Err() == nil; retry.Sleep(ctx, interval) {
		s, err := n.Status(ctx)
		r.mu.Lock()
		if err == nil && s.Mode != r.modes[n.Name] {
			r.modes[n.Name] = s.Mode
			r.changes = append(r.changes, roleChange{n.Name, s.Mode, time.Since(r.began)})
		}
		r.mu.Unlock()
	}
}
