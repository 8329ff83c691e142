// Package heartbeat lets the Go client judge the connection on which it waits. A health check on another connection
// cannot do that, because a load balancer may send it to another node.
//
// While a node holds a request, it sends a heartbeat on that connection every [Interval]: an interim response with
// HTTP/1.1, a frame on a multiplexed connection, and a comment in a change stream. A heartbeat also says whether the node
// is stranded, which means that it has been unready or without a leader for longer than an election takes.
package heartbeat

import "time"

// Interval is the time between two heartbeats.
const Interval = time.Second

// The header fields of a request, with their values.
const (
	// HeaderIfStranded marks a client that knows this package. It says what a stranded node does with a request that
	// needs a leader: Refuse it at once, so that the client can try elsewhere, or Wait for a leader as usual.
	HeaderIfStranded = "X-Holdfast-If-Stranded"
	Refuse, Wait     = "refuse", "wait"
	// HeaderInterim asks for interim responses. It is a hop-by-hop field, so a proxy that might take such a
	// response for the final one does not pass it on.
	HeaderInterim = "Keep-Alive"
	Interim       = "heartbeat"
)

// The header fields of a response, with their values.
const (
	// HeaderNode names the node, also in an interim response and in the response that grants a multiplexed connection.
	HeaderNode = "X-Holdfast-Node"
	// HeaderStranded is present if the node is stranded.
	HeaderStranded = "X-Holdfast-Stranded"
	// Header is InBody for a stream that has a heartbeat every Interval, and Blocked if the route lets none through.
	Header          = "X-Holdfast-Heartbeat"
	InBody, Blocked = "body", "blocked"
)
