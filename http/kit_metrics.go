package http

import "github.com/prometheus/client_golang/prometheus"

// MetricOf is a metric whose samples come from a T, which is read once for each scrape.
type MetricOf[T any] struct {
	name, help string // name omits the holdfast_ prefix
	labels     []string
	kind       prometheus.ValueType
	// collect calls put for each sample, with its label values.
	collect func(s T, put func(value float64, labels ...string))
}

// Gauge returns a gauge that always has one value.
func Gauge[T any](name, help string, value func(T) float64) MetricOf[T] {
	return MetricOf[T]{name, help, nil, prometheus.GaugeValue, func(s T, put func(float64, ...string)) { put(value(s)) }}
}

// Counter returns a metric that only increases.
func Counter[T any](name, help string, value func(T) uint64) MetricOf[T] {
	return MetricOf[T]{name, help, nil, prometheus.CounterValue, func(s T, put func(float64, ...string)) { put(float64(value(s))) }}
}

// Flag returns a gauge whose value is 1 or 0.
func Flag[T any](name, help string, value func(T) bool) MetricOf[T] {
	return Gauge(name, help, func(s T) float64 { return OneIf(value(s)) })
}

// OptionalGauge returns a gauge that is omitted while its value is negative.
func OptionalGauge[T any](name, help string, value func(T) float64) MetricOf[T] {
	return MetricOf[T]{name, help, nil, prometheus.GaugeValue, func(s T, put func(float64, ...string)) {
		if v := value(s); v >= 0 {
			put(v)
		}
	}}
}

// OneIf returns the value of a gauge for a boolean.
func OneIf(is bool) float64 {
	if is {
		return 1
	}
	return 0
}

// LabeledGauge returns a gauge with the samples that collect passes to put.
func LabeledGauge[T any](name, help string, labels []string, collect func(s T, put func(value float64, labels ...string))) MetricOf[T] {
	return MetricOf[T]{name, help, labels, prometheus.GaugeValue, collect}
}

// AddMetrics exports metrics at /metrics. Each scrape calls read once.
func AddMetrics[T any](s *Server, read func() T, metrics []MetricOf[T]) {
	c := &collector[T]{read: read, metrics: metrics}
	for _, m := range metrics {
		c.descs = append(c.descs, prometheus.NewDesc("holdfast_"+m.name, m.help, m.labels, nil))
	}
	s.metrics.registry.MustRegister(c)
}

// Describe lists metrics without their values.
func Describe[T any](metrics []MetricOf[T]) (all []MetricInfo) {
	for _, m := range metrics {
		all = append(all, MetricInfo{"holdfast_" + m.name, metricTypes[m.kind == prometheus.CounterValue], m.help, m.labels})
	}
	return all
}

// metricTypes names the type of a metric, by whether it only increases.
var metricTypes = map[bool]string{false: "gauge", true: "counter"}

type collector[T any] struct {
	read    func() T
	metrics []MetricOf[T]
	descs   []*prometheus.Desc // parallel to metrics
}

// Describe implements prometheus.Collector.
func (c *collector[T]) Describe(out chan<- *prometheus.Desc) {
	for _, d := range c.descs {
		out <- d
	}
}

// Collect implements prometheus.Collector.
func (c *collector[T]) Collect(out chan<- prometheus.Metric) {
	s := c.read()
	for i, m := range c.metrics {
		m.collect(s, func(value float64, labels ...string) {
			out <- prometheus.MustNewConstMetric(c.descs[i], m.kind, value, labels...)
		})
	}
}
