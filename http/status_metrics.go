package http

import (
	"cmp"
	"context"
	nethttp "net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	"github.com/prometheus/common/expfmt"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/nodestatus"
)

// metrics holds the Prometheus registry behind /metrics and the API's own counters.
type metrics struct {
	registry  *prometheus.Registry
	requests  *prometheus.HistogramVec
	inFlight  atomic.Int64
	refused   atomic.Uint64
	overQuota atomic.Uint64
}

// The metrics of the HTTP server itself.
var (
	requestSeconds = prometheus.HistogramOpts{
		Name:    "holdfast_http_request_seconds",
		Help:    "Duration of HTTP requests, from receiving the headers to the end of the response. An import or undo that fails midway has the code of its failure.",
		Buckets: []float64{.0001, .00025, .0005, .001, .0025, .005, .01, .025, .05, .1, .25, .5, 1, 2.5, 5, 10, 30},
	}
	requestLabels = []string{"route", "method", "code"}
	serverMetrics = []MetricOf[*metrics]{
		Gauge("http_requests_in_flight", "Number of HTTP requests in progress.", func(m *metrics) float64 { return float64(m.inFlight.Load()) }),
		Counter("http_refused_connections_total", "Client connections rejected to reserve file descriptors for the disk and for other nodes.",
			func(m *metrics) uint64 { return m.refused.Load() }),
		Counter("http_quota_rejections_total", "Requests that got status 507 because they would exceed the quota of a prefix.",
			func(m *metrics) uint64 { return m.overQuota.Load() }),
	}
)

// MetricInfo describes a metric, without its value.
type MetricInfo struct {
	Name, Type, Help string
	Labels           []string
}

// DescribeMetrics lists the holdfast_ metrics that a server exports by itself. It includes those that are absent
// from a scrape until they have a value.
func DescribeMetrics() []MetricInfo {
	requests := MetricInfo{requestSeconds.Name, "histogram", requestSeconds.Help, requestLabels}
	return slices.Concat([]MetricInfo{conditionMetric, requests}, Describe(serverMetrics), Describe(nodeMetrics))
}

func newMetrics() *metrics {
	m := &metrics{
		registry: prometheus.NewRegistry(),
		requests: prometheus.NewHistogramVec(requestSeconds, requestLabels),
	}
	m.registry.MustRegister(
		collectors.NewGoCollector(),
		collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}),
		m.requests,
	)
	return m
}

// route returns a function that records the status and duration of a route's responses. The
// function caches the histogram for status 200.
func (m *metrics) route(method, path string) func(status int, took time.Duration) {
	method = cmp.Or(method, "any")
	ok := sync.OnceValue(func() prometheus.Observer { return m.requests.WithLabelValues(path, method, "200") })
	return func(status int, took time.Duration) {
		if status == nethttp.StatusOK {
			ok().Observe(took.Seconds())
		} else {
			m.requests.WithLabelValues(path, method, strconv.Itoa(status)).Observe(took.Seconds())
		}
	}
}

func (s *Server) getMetrics(x *Exchange) error {
	x.extendWriteDeadline()
	conditions := prometheus.NewRegistry()
	conditions.MustRegister(conditionCollector{x})
	// The conditions come last, because they reuse the survey behind the metrics of the edges.
	promhttp.HandlerFor(prometheus.Gatherers{s.metrics.registry, conditions}, promhttp.HandlerOpts{}).ServeHTTP(x.Writer, x.Request)
	return nil
}

// MetricsText returns the node's metrics in Prometheus's text format, without the conditions.
func (s *Server) MetricsText() (string, error) {
	families, err := s.metrics.registry.Gather()
	var text strings.Builder
	for _, family := range families {
		_, _ = expfmt.MetricFamilyToText(&text, family) // Gather has validated it
	}
	return text.String(), err
}

// scrape holds the node's status, which is read once for each scrape.
type scrape struct {
	node     nodestatus.NodeStatus
	replica  command.ReplicaStatus
	learners []command.Replica // set only on the leader
}

// nodeMetric is a metric of the node.
type nodeMetric = MetricOf[*scrape]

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
	{"node_info", "Always 1. The labels identify this node.", []string{"node", "id", "site", "cluster", "version"}, prometheus.GaugeValue,
		func(s *scrape, put func(float64, ...string)) {
			put(1, s.node.Name, s.node.ID, s.node.Site, s.node.Cluster.ID, s.node.Version)
		}},
	Flag("raft_leader", "1 if this node is the leader.", func(s *scrape) bool { return s.node.State == "Leader" }),
	Flag("raft_known_leader", "1 if this node knows of a leader.", func(s *scrape) bool { return s.node.Leader != "" || s.node.LeaderID != "" }),
	Flag("ready", "1 if this node is ready to serve requests, as reported by /readyz.", func(s *scrape) bool { return s.node.Ready }),
	Flag("degraded", "1 while this node cannot commit writes or read the current state.", func(s *scrape) bool { return s.node.Degraded != "" }),
	{"link_faulty", "1 for each link to or from this node that fails to carry full-size messages.", []string{"from", "to"}, prometheus.GaugeValue,
		func(s *scrape, put func(float64, ...string)) {
			for _, l := range s.node.FaultyLinks {
				put(1, l.From, l.To)
			}
		}},
	OptionalGauge("start_time_seconds", "Time at which this node started (Unix time).", func(s *scrape) float64 {
		if s.node.Started.IsZero() {
			return -1
		}
		return float64(s.node.Started.UnixMilli()) / 1000
	}),
	Gauge("time_seconds", "This node's wall clock (Unix time).", func(*scrape) float64 { return float64(time.Now().UnixMilli()) / 1000 }),
	Gauge("revision", "Latest revision that this node has applied.", func(s *scrape) float64 { return float64(s.node.Revision) }),
	Gauge("raft_term", "Current Raft term.", func(s *scrape) float64 { return float64(s.node.Term) }),
	Gauge("raft_last_index", "Raft index of the last entry in the log.", func(s *scrape) float64 { return float64(s.node.LastIndex) }),
	Gauge("raft_commit_index", "Highest Raft index known to be committed.", func(s *scrape) float64 { return float64(s.node.CommitIndex) }),
	Gauge("raft_applied_index", "Raft index of the last entry that the state machine applied.",
		func(s *scrape) float64 { return float64(s.node.AppliedIndex) }),
	Gauge("raft_last_contact_seconds", "Time since this node last heard from the leader, or 0 on the leader.",
		func(s *scrape) float64 { return s.node.LastContact.Seconds() }),
	Gauge("raft_voters", "Number of voters in the latest Raft configuration, including dead ones.",
		func(s *scrape) float64 { return float64(len(s.node.VoterRaftAddrs)) }),
	Counter("raft_leader_changes_total", "Leader changes that this node has seen since it started.", func(s *scrape) uint64 { return s.node.LeaderChanges }),
	Counter("raft_elections_forced_total", "Elections that this node started early because the voters detected that the leader had failed.",
		func(s *scrape) uint64 { return s.node.ElectionsForced }),

	Flag("replica_running", "1 while replication to this node is running.", func(s *scrape) bool { return s.replica.Running }),
	{"replica_status", "1 for the current mode and status of this replica.", []string{"mode", "status"}, prometheus.GaugeValue,
		func(s *scrape, put func(float64, ...string)) { put(1, s.replica.Mode, s.replica.Status) }},
	Gauge("replica_failed_requests", "Number of consecutive failed attempts to obtain a freshness proof.",
		func(s *scrape) float64 { return float64(s.replica.FailedRequests) }),
	OptionalGauge("replica_staleness_seconds", "Upper bound on the age of the data that this node serves. Absent while unknown.",
		func(s *scrape) float64 { return float64(s.replica.Staleness) / 1000 }),
	OptionalGauge("replica_last_success_seconds", "Time since this node last obtained a freshness proof. Absent if it never has.",
		func(s *scrape) float64 { return float64(s.replica.SecondsSinceLastSuccess) }),
	lastCatchUp("replica_last_catch_up_records", "Records transferred the last time that this node caught up.",
		func(c command.CatchUp) float64 { return float64(c.Records) }),
	lastCatchUp("replica_last_catch_up_bytes", "Bytes transferred the last time that this node caught up.",
		func(c command.CatchUp) float64 { return float64(c.Bytes) }),
	lastCatchUp("replica_last_catch_up_seconds", "Time that this node took the last time that it caught up.",
		func(c command.CatchUp) float64 { return c.Seconds }),
	Flag("replica_diverged", "1 while this replica is known to have diverged from the leader.", func(s *scrape) bool { return s.replica.Diverged > 0 }),
	Gauge("damaged_ranges", "Number of corrupt ranges of stored data that have not been repaired yet.",
		func(s *scrape) float64 { return float64(len(s.replica.Damaged)) }),

	perLearner("learner_lag_entries", "Number of Raft log entries that the learner is behind. Leader only.",
		func(r command.Replica) float64 { return float64(r.Lag.Entries) }),
	perLearner("learner_lag_bytes", "Approximate size of the Raft log entries that the learner is behind. Leader only.",
		func(r command.Replica) float64 { return float64(r.Lag.Bytes) }),
	perLearner("learner_lag_seconds", "Upper bound on the age of the learner's replica. Absent while unknown. Leader only.",
		func(r command.Replica) float64 { return r.Lag.Seconds }),
	perLearner("learner_log_used_ratio", "The learner's lag as a fraction of the retained Raft log. At 1 the learner needs a state transfer. Leader only.",
		func(r command.Replica) float64 { return r.Log.Used }),
	perLearner("learner_log_expires_seconds",
		"Estimated time until the learner's lag exceeds the retained Raft log. Absent if that is not expected. Leader only.",
		func(r command.Replica) float64 { return r.Log.ExpiresIn }),
	{"learner_status", "1 for the current status of the learner. Leader only.", []string{"learner", "site", "status"}, prometheus.GaugeValue,
		func(s *scrape, put func(float64, ...string)) {
			for _, r := range s.learners {
				put(1, r.Name, r.Site, r.Status)
			}
		}},
}

// scrapeNode reads the values of nodeMetrics.
func (s *Server) scrapeNode() *scrape {
	now := &scrape{node: s.status.Status(), replica: s.status.ReplicaStatus()}
	if now.node.State == "Leader" {
		// On the leader this call is local. It fails only if leadership was just lost.
		now.learners, _ = s.status.Replicas(context.Background())
	}
	return now
}
