package client

import (
	"strconv"
	"time"
)

// header is that of a reply. Names are asked for as http.CanonicalHeaderKey has them.
type header interface{ Get(name string) string }

const stalenessUnknown = "unknown"

// parseMeta reads the headers of a reply. What is absent stays zero.
func parseMeta(s server, h header) Meta {
	m := Meta{
		Address:     s.address,
		Index:       number(h, "X-Consul-Index"),
		Applied:     number(h, "X-Holdfast-Applied"),
		Oldest:      number(h, "X-Holdfast-Oldest"),
		Node:        h.Get("X-Holdfast-Node"),
		Site:        h.Get("X-Holdfast-Site"),
		KnownLeader: h.Get("X-Consul-Knownleader") == "true",
		LastContact: time.Duration(number(h, "X-Consul-Lastcontact")) * time.Millisecond,
	}
	if age := h.Get("X-Holdfast-Staleness"); age != "" && age != stalenessUnknown {
		ms, err := strconv.ParseFloat(age, 64)
		m.StalenessKnown = err == nil
		m.Staleness = time.Duration(ms * float64(time.Millisecond))
	}
	m.AwaitTimeout = h.Get("X-Holdfast-Await") == "timeout"
	m.Journaled = h.Get("X-Holdfast-Journaled")
	if asOf := h.Get("X-Holdfast-Fresh-As-Of"); asOf != "" {
		m.FreshAsOf, _ = time.Parse(time.RFC3339, asOf)
	}
	return m
}

// ofNode reports whether a reply has headers that only nodes send. All replies to writes of data do.
func (m Meta) ofNode() bool { return m.Index > 0 || m.Node != "" }

// number reads a header that is a number; 0 when it is absent.
func number(h header, name string) uint64 {
	text := h.Get(name)
	if text == "" {
		return 0 // without the cost of an error
	}
	n, _ := strconv.ParseUint(text, 10, 64)
	return n
}
