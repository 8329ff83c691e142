// Package protocol defines the calls that an edge makes to its upstream, with their encodings, and the
// computations on which both sides must agree. docs/contributing/edge-design.md explains the design.
package protocol
