package http

import (
	"cmp"
	"context"
	nethttp "net/http"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/holdfast-db/holdfast/command"
)

// metrics holds the Prometheus registry behind /metrics and the API's own counters.
type metrics struct {
	registry *prometheus.Registry
	requests *prometheus.HistogramVec
	inFlight atomic.Int64
	refused  atomic.Uint64
	handler  nethttp.Handler
}

func newMetrics(others []Metric, n StatusSource, b Backups) *metrics {
	m := &metrics{
		registry: prometheus.NewRegistry(),
		requests: prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name:    "holdfast_http_request_seconds",
			Help:    "Time from the headers of a request to the end of its reply.",
			Buckets: []float64{.0001, .00025, .0005, .001, .0025, .005, .01, .025, .05, .1, .25, .5, 1, 2.5, 5, 10, 30},
		}, []string{"route", "method", "code"}),
	}
	m.registry.MustRegister(
		collectors.NewGoCollector(),
		collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}),
		m.requests,
		prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Name: "holdfast_http_requests_in_flight", Help: "Requests that are being answered.",
		}, func() float64 { return float64(m.inFlight.Load()) }),
		prometheus.NewCounterFunc(prometheus.CounterOpts{
			Name: "holdfast_http_refused_connections_total", Help: "Connections refused to keep file descriptors for the disk and other nodes.",
		}, func() float64 { return float64(m.refused.Load()) }),
		newNodeCollector(n, b),
	)
	for _, o := range others {
		if o.Counter {
			m.registry.MustRegister(prometheus.NewCounterFunc(prometheus.CounterOpts{Name: o.Name, Help: o.Help}, o.Value))
		} else {
			m.registry.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: o.Name, Help: o.Help}, o.Value))
		}
	}
	m.handler = promhttp.HandlerFor(m.registry, promhttp.HandlerOpts{})
	return m
}

// firstStatus is the lowest HTTP status code, and statuses is the number of possible codes.
const (
	firstStatus = 100
	statuses    = 500
)

// route returns a function that records the status and duration of a route's responses. The
// function caches the histogram for each status code.
func (m *metrics) route(method, path string) func(status int, took time.Duration) {
	method = cmp.Or(method, "any")
	var known [statuses]atomic.Pointer[prometheus.Observer]
	return func(status int, took time.Duration) {
		slot := &known[min(max(status-firstStatus, 0), statuses-1)]
		o := slot.Load()
		if o == nil {
			made := m.requests.WithLabelValues(path, method, strconv.Itoa(status))
			o = &made
			slot.Store(o)
		}
		(*o).Observe(took.Seconds())
	}
}

func (s *Server) getMetrics(x *exchange) error {
	x.extendWriteDeadline()
	s.metrics.handler.ServeHTTP(x.w, x.r)
	return nil
}

// scrape holds the node's status, which is read once for each scrape.
type scrape struct {
	node     command.NodeStatus
	replica  command.ReplicaStatus
	learners []command.Replica // set only on the leader
	journals []command.Journal // set only on the leader
	backup   command.Backup
}

// nodeMetric is a metric of the node.
type nodeMetric struct {
	name, help string // name omits the holdfast_ prefix
	labels     []string
	kind       prometheus.ValueType
	// collect calls put for each sample, with its label values.
	collect func(s *scrape, put func(value float64, labels ...string))
}

// gauge returns a gauge that always has one value.
func gauge(name, help string, value func(*scrape) float64) nodeMetric {
	return nodeMetric{name, help, nil, prometheus.GaugeValue, func(s *scrape, put func(float64, ...string)) { put(value(s)) }}
}

// counter returns a metric that only increases.
func counter(name, help string, value func(*scrape) uint64) nodeMetric {
	return nodeMetric{name, help, nil, prometheus.CounterValue, func(s *scrape, put func(float64, ...string)) { put(float64(value(s))) }}
}

// flag returns a gauge whose value is 1 or 0.
func flag(name, help string, value func(*scrape) bool) nodeMetric {
	return gauge(name, help, func(s *scrape) float64 { return oneIf(value(s)) })
}

// optional returns a gauge that is omitted while its value is negative.
func optional(name, help string, value func(*scrape) float64) nodeMetric {
	return nodeMetric{name, help, nil, prometheus.GaugeValue, func(s *scrape, put func(float64, ...string)) {
		if v := value(s); v >= 0 {
			put(v)
		}
	}}
}

// lastCatchUp returns a gauge about the replica's last catch-up, labeled with the kind of catch-up.
func lastCatchUp(name, help string, value func(command.CatchUp) float64) nodeMetric {
	return nodeMetric{name, help, []string{"kind"}, prometheus.GaugeValue, func(s *scrape, put func(float64, ...string)) {
		if c := s.replica.LastCatchUp; c.Kind != "" {
			put(value(c), c.Kind)
		}
	}}
}

// perLearner returns a gauge that the leader exports for each learner. Negative values are omitted.
func perLearner(name, help string, value func(command.Replica) float64) nodeMetric {
	return nodeMetric{name, help, []string{"learner", "site"}, prometheus.GaugeValue, func(s *scrape, put func(float64, ...string)) {
		for _, r := range s.learners {
			if v := value(r); v >= 0 {
				put(v, r.Name, r.Site)
			}
		}
	}}
}

// nodeMetrics are all metrics of the node.
var nodeMetrics = []nodeMetric{
	{"node_info", "Constant 1; who this node is.", []string{"node", "id", "site", "cluster", "version"}, prometheus.GaugeValue,
		func(s *scrape, put func(float64, ...string)) {
			put(1, s.node.Name, s.node.ID, s.node.Site, s.node.Cluster.ID, s.node.Version)
		}},
	flag("raft_leader", "1 on the node that leads.", func(s *scrape) bool { return s.node.State == "Leader" }),
	flag("raft_known_leader", "1 when this node knows a leader.", func(s *scrape) bool { return s.node.Leader != "" || s.node.LeaderID != "" }),
	flag("ready", "1 when this node may serve.", func(s *scrape) bool { return s.node.Ready }),
	flag("degraded", "1 while this node cannot get writes committed or read the current state.", func(s *scrape) bool { return s.node.Degraded != "" }),
	{"link_faulty", "1 for each link of this node that does not carry full-size messages.", []string{"from", "to"}, prometheus.GaugeValue,
		func(s *scrape, put func(float64, ...string)) {
			for _, l := range s.node.FaultyLinks {
				put(1, l.From, l.To)
			}
		}},
	optional("start_time_seconds", "When this node started, in seconds since 1970.", func(s *scrape) float64 {
		if s.node.Started.IsZero() {
			return -1
		}
		return float64(s.node.Started.UnixMilli()) / 1000
	}),
	gauge("time_seconds", "This node's wall clock, in seconds since 1970.", func(*scrape) float64 { return float64(time.Now().UnixMilli()) / 1000 }),
	gauge("revision", "Revision of this node's state.", func(s *scrape) float64 { return float64(s.node.Revision) }),
	gauge("raft_term", "Raft's current term.", func(s *scrape) float64 { return float64(s.node.Term) }),
	gauge("raft_last_index", "Raft index of the last entry in the log.", func(s *scrape) float64 { return float64(s.node.LastIndex) }),
	gauge("raft_commit_index", "Highest Raft index known to be committed.", func(s *scrape) float64 { return float64(s.node.CommitIndex) }),
	gauge("raft_applied_index", "Raft index of the last entry the state machine applied.", func(s *scrape) float64 { return float64(s.node.AppliedIndex) }),
	gauge("raft_last_contact_seconds", "Time since this node heard from the leader; 0 on it.", func(s *scrape) float64 { return s.node.LastContact.Seconds() }),
	gauge("raft_voters", "Voters in the latest configuration.", func(s *scrape) float64 { return float64(len(s.node.VoterRaftAddrs)) }),
	counter("raft_leader_changes_total", "Leaders this node has seen follow one another since it started.", func(s *scrape) uint64 { return s.node.LeaderChanges }),
	counter("raft_elections_forced_total", "How often this node had itself elected because the voters found the leader gone.", func(s *scrape) uint64 { return s.node.ElectionsForced }),

	flag("replica_running", "1 while this copy is kept in step.", func(s *scrape) bool { return s.replica.Running }),
	{"replica_status", "1 for the status this copy is in.", []string{"mode", "status"}, prometheus.GaugeValue,
		func(s *scrape, put func(float64, ...string)) { put(1, s.replica.Mode, s.replica.Status) }},
	gauge("replica_failed_requests", "Consecutive failed freshness probes.", func(s *scrape) float64 { return float64(s.replica.FailedRequests) }),
	optional("replica_staleness_seconds", "Upper bound of the age of local answers; absent while unknown.", func(s *scrape) float64 { return float64(s.replica.Staleness) / 1000 }),
	optional("replica_last_success_seconds", "Time since the last successful freshness probe; absent when there was none.", func(s *scrape) float64 { return float64(s.replica.SecondsSinceLastSuccess) }),
	lastCatchUp("replica_last_catch_up_records", "Records moved by the last catch-up.", func(c command.CatchUp) float64 { return float64(c.Records) }),
	lastCatchUp("replica_last_catch_up_bytes", "Bytes moved by the last catch-up.", func(c command.CatchUp) float64 { return float64(c.Bytes) }),
	lastCatchUp("replica_last_catch_up_seconds", "Time taken by the last catch-up.", func(c command.CatchUp) float64 { return c.Seconds }),
	flag("replica_diverged", "1 while this copy's contents are known to differ from the leader's.", func(s *scrape) bool { return s.replica.Diverged > 0 }),
	gauge("damaged_ranges", "Parts of the stored state found bad and not repaired yet.", func(s *scrape) float64 { return float64(len(s.replica.Damaged)) }),

	perLearner("learner_lag_entries", "On the leader: log entries a learner lacks.", func(r command.Replica) float64 { return float64(r.Lag.Entries) }),
	perLearner("learner_lag_bytes", "On the leader: about how many bytes of log a learner lacks.", func(r command.Replica) float64 { return float64(r.Lag.Bytes) }),
	perLearner("learner_lag_seconds", "On the leader: upper bound of the age of a learner's copy; absent while unknown.", func(r command.Replica) float64 { return r.Lag.Seconds }),
	perLearner("learner_log_used_ratio", "On the leader: which part of what the log keeps a learner lacks; at 1 it needs a copy.", func(r command.Replica) float64 { return r.Log.Used }),
	perLearner("learner_log_expires_seconds", "On the leader: when a learner is expected to lack more than the log keeps; absent when it is not.", func(r command.Replica) float64 { return r.Log.ExpiresIn }),
	{"learner_status", "On the leader: 1 for the status a learner is in.", []string{"learner", "site", "status"}, prometheus.GaugeValue,
		func(s *scrape, put func(float64, ...string)) {
			for _, r := range s.learners {
				put(1, r.Name, r.Site, r.Status)
			}
		}},
}

// nodeCollector collects the node and journal metrics. It queries the node once per scrape.
type nodeCollector struct {
	metrics []nodeMetric
	backups Backups // may be nil
	node    StatusSource
	descs   []*prometheus.Desc // parallel to metrics
}

func newNodeCollector(n StatusSource, b Backups) *nodeCollector {
	c := &nodeCollector{node: n, backups: b, metrics: slices.Concat(nodeMetrics, journalMetrics)}
	for _, m := range c.metrics {
		c.descs = append(c.descs, prometheus.NewDesc("holdfast_"+m.name, m.help, m.labels, nil))
	}
	return c
}

// Describe implements prometheus.Collector.
func (c *nodeCollector) Describe(out chan<- *prometheus.Desc) {
	for _, d := range c.descs {
		out <- d
	}
}

// Collect implements prometheus.Collector.
func (c *nodeCollector) Collect(out chan<- prometheus.Metric) {
	s := &scrape{node: c.node.Status(), replica: c.node.ReplicaStatus()}
	if s.node.State == "Leader" {
		// On the leader this call is local. It fails only if leadership was just lost.
		s.learners, _ = c.node.Replicas(context.Background())
		if c.backups != nil {
			ctx, cancel := context.WithTimeout(context.Background(), time.Second)
			defer cancel()
			s.journals, _ = c.backups.Journals(ctx)
			s.backup, _ = c.backups.Backup(ctx)
		}
	}
	for i, m := range c.metrics {
		m.collect(s, func(value float64, labels ...string) {
			out <- prometheus.MustNewConstMetric(c.descs[i], m.kind, value, labels...)
		})
	}
}
