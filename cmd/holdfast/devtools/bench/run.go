package bench

import (
	"bytes"
	"context"
	"crypto/tls"
	"fmt"
	"math"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-db/holdfast/internal/util/problem"
)

// Config describes the load and the servers that receive it.
type Config struct {
	Target Target
	// Addresses lists the servers, each as host:port or as a URL. Connections are spread evenly
	// over them. The port defaults to the target's standard port.
	Addresses []string
	// TLS is used for https addresses. If it is nil, the system's CAs are trusted.
	TLS *tls.Config `json:"-"`
	// Token, if not empty, is sent with each request.
	Token string
	// Library, if set, executes all requests. Each "connection" is then a goroutine that calls it.
	Library Library `json:"-"`
	// Connections is the number of connections, and thus the maximum number of requests in flight.
	Connections int
	// Rate is the total number of requests per second in an open loop. Zero selects a closed loop.
	Rate float64
	// Mix selects the kinds of requests and their proportions.
	Mix Mix
	// TxnOps is the number of keys that each Txn sets.
	TxnOps int
	// Keys is the number of distinct keys. Their names start with Prefix.
	Keys         int
	Prefix       string
	Distribution Distribution
	// ValueSize is the size of each value in bytes. It must be at least 8, so that every write can
	// have a unique value.
	ValueSize int
	// Fill writes each key once before the load begins.
	Fill bool
	// KeepOtherData makes Run fail before it writes if the keys hold values that no benchmark has written.
	KeepOtherData bool
	// Seed determines the requests of each connection.
	Seed uint64
	// WarmUp is how long the load runs before measuring starts. The measurement then lasts for
	// Duration or, if Count is positive, for Count requests.
	WarmUp, Duration time.Duration
	Count            int
	// Timeout is the time limit for each request.
	Timeout time.Duration
	// Watchers is the number of clients that watch for changes during the load. Unless WatchBy says
	// otherwise, each has its own connection and watches one key, assigned in order of popularity.
	// If WatchBy is empty, the target's preferred method is used.
	Watchers int
	WatchBy  WatchBy
	// CPUOf lists the servers whose CPU time is measured. It defaults to Addresses.
	CPUOf []string
	// Progress, if not nil, is called once per second while the load runs.
	Progress func(Progress) `json:"-"`
}

// check validates the configuration and fills in defaults.
func (cfg *Config) check() error {
	p, known := products[cfg.Target]
	if !known {
		return problem.New("use one of "+strings.Join(Targets(), ", "), "unknown --target %q", cfg.Target)
	}
	switch {
	case cfg.Connections < 1 || cfg.Connections > maxConnections:
		return problem.New(fmt.Sprintf("use a value from 1 to %d", maxConnections), "--connections %d is out of range", cfg.Connections)
	case cfg.Rate < 0 || math.IsNaN(cfg.Rate) || math.IsInf(cfg.Rate, 0):
		return problem.New("use a number of requests per second, or omit the flag for no limit", "--rate %v is not a valid rate", cfg.Rate)
	case cfg.Keys < 1 || cfg.Keys > maxKeys:
		return problem.New(fmt.Sprintf("use a value from 1 to %d", maxKeys), "--keys %d is out of range", cfg.Keys)
	case cfg.ValueSize < minValueSize:
		return problem.New("use 8 or more", "--value-size %d is too small to hold the marker that identifies each write", cfg.ValueSize)
	case cfg.Mix[Txn] > 0 && (cfg.TxnOps < 1 || cfg.TxnOps > min(p.largestTxn, cfg.Keys)):
		return problem.New(fmt.Sprintf("use a value from 1 to %d", min(p.largestTxn, cfg.Keys)),
			"--txn-ops %d is out of range for %s and %d keys", cfg.TxnOps, cfg.Target, cfg.Keys)
	case cfg.Mix[OwnLock]+cfg.Mix[Acquire] > 0 && cfg.Keys < cfg.Connections:
		return problem.New("raise --keys", "own-lock and acquire need a key for each of the %d connections, but --keys is %d", cfg.Connections, cfg.Keys)
	case !slices.Contains(Distributions(), string(cfg.Distribution)):
		return problem.New("use one of "+strings.Join(Distributions(), ", "), "unknown --distribution %q", cfg.Distribution)
	case cfg.WarmUp < 0:
		return problem.New("use a duration such as 1s, or 0s for no warm-up", "--warm-up %v is negative", cfg.WarmUp)
	case cfg.Timeout <= 0:
		return problem.New("use a duration such as 10s", "--timeout %v is not positive", cfg.Timeout)
	case cfg.Count < 0:
		return problem.New("use 1 or more", "--count %d is negative", cfg.Count)
	case cfg.Count == 0 && cfg.Duration <= 0:
		return problem.New("use a duration such as 10s", "--duration %v is not positive", cfg.Duration)
	case strings.Trim(cfg.Prefix, keyLetters) != "" || strings.HasPrefix(cfg.Prefix, "/"):
		return problem.New("use only letters, digits and - _ . /, and do not start with /", "--prefix %q is not valid for all targets", cfg.Prefix)
	case cfg.Watchers < 0 || cfg.Watchers > maxConnections:
		return problem.New(fmt.Sprintf("use a value from 0 to %d", maxConnections), "--watchers %d is out of range", cfg.Watchers)
	}

	weights := 0
	for op, weight := range cfg.Mix {
		if op.needsLibrary() && cfg.Library == nil {
			return problem.New("add --client", "the request type %s can only be measured through a Go client", op)
		}
		weights += weight
	}
	if weights < 1 {
		return problem.New("give at least one request type a weight above 0", "--mix selects no requests")
	}

	if cfg.Watchers > 0 {
		if len(p.watches) == 0 {
			return problem.New("omit --watchers", "%s does not support watches", cfg.Target)
		}
		if cfg.WatchBy == "" {
			cfg.WatchBy = p.watches[0]
		}
		if cfg.WatchBy.needsLibrary() && cfg.Library == nil {
			return problem.New("add --client", "--watch-by %s needs a Go client", cfg.WatchBy)
		}
		if !cfg.WatchBy.needsLibrary() && !slices.Contains(p.watches, cfg.WatchBy) {
			return problem.New(fmt.Sprintf("omit --watch-by, or use %s", p.watches[0]), "%s does not support --watch-by %q", cfg.Target, cfg.WatchBy)
		}
		if cfg.Mix[Put]+cfg.Mix[PutTTL]+cfg.Mix[Txn] == 0 {
			return problem.New("add put to --mix", "--watchers needs writes to watch, but --mix has none")
		}
	}

	if others := weights - cfg.Mix[Delete]; cfg.Mix[Delete] > 0 && others > cfg.Mix[Put]+cfg.Mix[Txn] {
		return problem.New("measure delete by itself, or with put and txn", "delete removes the keys that the other request types in --mix need")
	}
	return nil
}

const keyLetters = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_./"

// run is the state of a running benchmark. All its times are durations since start.
type run struct {
	cfg     Config
	product product
	servers []address
	load    *workload
	seen    *record
	acks    *acks   // nil without watchers
	fanOut  *fanOut // nil unless the watchers use the Library
	start   time.Time
	base    time.Duration // when the load began

	// begin and end delimit the measured interval: a request is measured if it is due between them.
	// Each of the two fields is math.MaxInt64 until its time is known.
	begin, end atomic.Int64
	left       atomic.Int64       // with Config.Count, the number of requests still to be measured
	turns      chan time.Duration // due times of requests; nil in a closed loop
	over       chan struct{}      // closed when the measurement ends
	unsent     int64              // set by pace; read only after all connections have stopped
}

func (r *run) now() time.Duration { return time.Since(r.start) }

// Run sends the load to the servers and returns the measurements. If ctx is canceled during the
// measurement, the result covers the time until then. If it is canceled earlier, Run returns an
// error.
func Run(ctx context.Context, cfg Config) (*Result, error) {
	if err := cfg.check(); err != nil {
		return nil, err
	}
	r := &run{
		cfg: cfg, product: products[cfg.Target], start: time.Now(),
		load: &workload{
			seed: cfg.Seed, prefix: cfg.Prefix, keys: uint64(cfg.Keys), distribution: cfg.Distribution,
			valueSize: cfg.ValueSize, txnOps: cfg.TxnOps, mix: cfg.Mix,
		},
		seen: newRecord(cfg.Mix, cfg.Watchers > 0),
		over: make(chan struct{}),
	}
	r.begin.Store(math.MaxInt64)
	r.end.Store(math.MaxInt64)
	r.left.Store(int64(cfg.Count))
	r.load.prepare()
	var err error
	if r.servers, err = r.addresses(cfg.Addresses); err != nil {
		return nil, err
	}
	measured := r.servers
	if len(cfg.CPUOf) > 0 {
		if measured, err = r.addresses(cfg.CPUOf); err != nil {
			return nil, err
		}
	}
	for _, a := range r.servers {
		if err := r.checkServer(a); err != nil {
			return nil, err
		}
	}
	if cfg.Rate == 0 { // in an open loop, batch scheduling would delay requests
		defer useBatchScheduling()()
	}
	if err := r.prepare(ctx); err != nil {
		return nil, err
	}
	return r.measure(ctx, measured)
}

func (r *run) addresses(given []string) (list []address, err error) {
	for _, g := range given {
		a, err := parseAddress(g, r.product.port)
		if err != nil {
			return nil, problem.New("use host:port or http(s)://host:port", "%w", err)
		}
		a.conf = r.cfg.TLS
		list = append(list, a)
	}
	return list, nil
}

// checkServer verifies that a server is reachable and is the configured target.
func (r *run) checkServer(a address) error {
	deadline := time.Now().Add(r.cfg.Timeout)
	c, err := dial(a, deadline)
	if err != nil {
		return problem.New("start the server, or set --http-addr to a running one", "no server responds at %s: %s", a.given, failureOf(err))
	}
	defer func() { _ = c.Close() }()
	var m message
	_, err = c.Do(m.request("GET", r.product.hello, fields(a.host, r.product.tokenField, r.cfg.Token)), deadline)
	if err == nil && c.head.status == http.StatusForbidden && bytes.Contains(c.body, []byte("Permission denied")) {
		return nil // ACLs are enabled, and a benchmark token may lack access to the status
	}
	if err == nil && !bytes.Contains(c.body, []byte(r.product.helloHas)) {
		err = &responseError{describeFailure(c.head.status, c.body)}
	}
	if err != nil {
		return problem.New("check --http-addr and --target", "the server at %s is not %s: GET %s: %w", a.given, r.cfg.Target, r.product.hello, err)
	}
	return nil
}

// minFillConnections is the minimum number of connections that write the initial keys. A single
// connection would take too long.
const minFillConnections = 64

// fillBatch returns the number of initial keys that one request writes. Only a large number of keys
// is written in transactions, which are kept well below every target's size limit.
func (r *run) fillBatch() uint64 {
	const manyKeys, batchBytes = 100_000, 64 << 10
	if r.cfg.Keys <= manyKeys {
		return 1
	}
	return uint64(max(1, min(r.product.largestTxn, batchBytes/(r.cfg.ValueSize+len(r.cfg.Prefix)))))
}

// prepare checks that the keys are unused, sends the target's setup request if it has one, and writes
// every key once if Config.Fill is set.
func (r *run) prepare(ctx context.Context) error {
	p := r.peer(0)
	if err := r.checkExisting(ctx, p); err != nil {
		return err
	}
	if setup := p.dialect.setup(); setup != nil {
		defer p.close()
		if v := p.send(ctx, setup, &request{op: Put}, r.cfg.Timeout); v.failure != "" {
			return problem.New("check why the server rejects the request", "cannot prepare %s for the benchmark: %s", r.cfg.Target, v.failure)
		}
	}
	if !r.cfg.Fill {
		return nil
	}
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	batch := r.fillBatch()
	var next atomic.Uint64
	var all sync.WaitGroup
	for i := range min(max(r.cfg.Connections, minFillConnections), r.cfg.Keys) {
		all.Go(func() {
			p, s := r.peer(i), r.load.fillStream()
			defer p.close()
			for ctx.Err() == nil {
				n := next.Add(batch) - batch
				if n >= r.load.keys {
					return
				}
				if v := p.do(ctx, s.put(n, min(n+batch, r.load.keys)), r.cfg.Timeout); v.failure != "" && ctx.Err() == nil {
					stop(problem.New("check why the server rejects the writes, or skip them with --fill=false",
						"cannot write the %d initial keys: %s: %s", r.cfg.Keys, p.at.given, v.failure))
				}
			}
		})
	}
	all.Wait()
	return context.Cause(ctx)
}

// measure runs the load and collects the result. measured lists the servers whose CPU time is read.
func (r *run) measure(ctx context.Context, measured []address) (*Result, error) {
	servers, problems := metersOf(measured, r.product, r.cfg.Token)
	watching, stopWatching := context.WithCancel(ctx)
	var watchers sync.WaitGroup
	defer watchers.Wait()
	defer stopWatching()
	if err := r.startWatchers(watching, &watchers); err != nil {
		return nil, err
	}
	self := meters{processMeter(os.Getpid())}
	before, selfBefore := servers.read(), self.read()
	r.base = r.now()
	if r.cfg.WarmUp == 0 {
		r.measureFrom(r.base) // before the connections start, so that every request is counted
	}
	var connections sync.WaitGroup
	if r.cfg.Rate > 0 {
		r.turns = make(chan time.Duration)
		connections.Go(func() { r.pace(ctx) })
	}
	for i := range r.cfg.Connections {
		connections.Go(func() { r.connection(ctx, i) })
	}
	ended := make(chan struct{})
	go func() { connections.Wait(); close(ended) }()

	every := time.NewTicker(time.Second)
	defer every.Stop()
	if r.cfg.WarmUp > 0 {
		r.await(ctx, r.cfg.WarmUp, every, ended)
		if ctx.Err() != nil {
			<-ended
			return nil, ctx.Err()
		}
		before, selfBefore = servers.read(), self.read()
		r.measureFrom(r.now())
	}
	length := r.cfg.Duration
	if r.cfg.Count > 0 {
		length = math.MaxInt64
	}
	r.await(ctx, length, every, ended)
	began, finished := time.Duration(r.begin.Load()), r.now()
	if r.cfg.Count == 0 && ctx.Err() == nil {
		finished = began + r.cfg.Duration
	}
	r.end.Store(int64(finished))
	close(r.over)
	if r.fanOut != nil { // a write is complete only when every watcher has it
		<-ended
		if err := r.fanOut.drain(ctx, r.cfg.Timeout); err != nil {
			return nil, err
		}
		finished = r.now()
	}
	after, selfAfter := servers.read(), self.read()
	<-ended
	stopWatching()
	res := r.result(finished - began)
	res.Interrupted = ctx.Err() != nil
	perSecond := r.seen.perSecond(res.Seconds)
	res.Server, res.Client = cpuOf(before, after, perSecond, problems), cpuOf(selfBefore, selfAfter, perSecond, nil)
	return res, nil
}

// result builds the Result for a measured interval of the given length.
func (r *run) result(measured time.Duration) *Result {
	cfg, seconds := &r.cfg, measured.Seconds()
	res := &Result{
		Target: cfg.Target, Addresses: cfg.Addresses, Connections: cfg.Connections, Rate: cfg.Rate,
		Keys: cfg.Keys, Distribution: cfg.Distribution, ValueSize: cfg.ValueSize,
		Watchers: cfg.Watchers, WatchBy: cfg.WatchBy, Seed: cfg.Seed,
		Seconds: seconds, Operations: r.seen.operations(seconds), Unsent: r.unsent,
	}
	if cfg.Mix[Txn] > 0 {
		res.TxnOps = cfg.TxnOps
	}
	return res
}

// measureFrom starts the measured interval at now.
func (r *run) measureFrom(now time.Duration) {
	if r.cfg.Count == 0 {
		r.end.Store(int64(now + r.cfg.Duration))
	}
	r.begin.Store(int64(now))
}

// await waits until d has passed, the channel ended is closed, or ctx is done. Meanwhile it reports
// progress on each tick of the ticker.
func (r *run) await(ctx context.Context, d time.Duration, every *time.Ticker, ended <-chan struct{}) {
	timer := time.NewTimer(d)
	defer timer.Stop()
	last := r.now()
	for {
		select {
		case <-timer.C:
			return
		case <-ended:
			return
		case <-ctx.Done():
			return
		case <-every.C:
			if r.cfg.Progress == nil {
				continue
			}
			now := r.now()
			m := r.seen.progress(now - last)
			m.Elapsed, m.WarmingUp = now-r.base, r.begin.Load() == math.MaxInt64
			r.cfg.Progress(m)
			last = now
		}
	}
}
