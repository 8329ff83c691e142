package transport

import (
	"sync"
	"time"
)

const (
	// rampTrips is the number of round trips that one request may need while the windows are growing.
	rampTrips = 4
	// fullSpeedTrips is the number of round trips that a new connection may need to reach the link's speed.
	fullSpeedTrips = 12
)

// bandwidthMeter measures the throughput of replication while the link limits it. That is the case during
// an unbroken run of requests that take clearly longer than a round trip. Unlike replicationRate, it
// counts the time of overlapping requests once.
type bandwidthMeter struct {
	mu       sync.Mutex
	from, to time.Time     // the current run, or its recent part; mu guards these and the fields below
	last     time.Duration // how long the last request took
	bytes    int           // acknowledged in that time; 0 if there is no run
}

// record adds a request that has ended at the given time.
func (m *bandwidthMeter) record(at time.Time, bytes int, took, roundTrip time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if took <= roundTrip+roundTrip/4 {
		m.bytes = 0
		return
	}
	switch began, span := at.Add(-took), m.to.Sub(m.from); {
	case m.bytes == 0 || began.Sub(m.to) > roundTrip+time.Second:
		m.from, m.bytes = began, 0
	case span > 2*(rateDecay+fullSpeedTrips*roundTrip):
		m.from, m.bytes = m.from.Add(span/2), m.bytes/2
	}
	if m.bytes > 0 || bytes >= minRateSample {
		m.to, m.last, m.bytes = at, took, m.bytes+bytes
	}
}

// reset ends the current run.
func (m *bandwidthMeter) reset() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.bytes = 0
}

// perSecond returns the bandwidth in bytes, or 0 if there is no run or the connection may still be gaining speed.
func (m *bandwidthMeter) perSecond(roundTrip time.Duration) float64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	if span := m.to.Sub(m.from); span > fullSpeedTrips*roundTrip {
		return float64(m.bytes) / span.Seconds()
	}
	return 0
}

// delaysLog reports whether a recent request has taken over a second more than the round trip.
func (m *bandwidthMeter) delaysLog(now time.Time, roundTrip time.Duration) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.bytes > 0 && m.last > roundTrip+time.Second && now.Sub(m.to) < m.last
}
