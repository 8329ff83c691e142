// Package peerproto defines the methods of calls between nodes, and what nodes report about each other: liveness, link health and
// replication progress. The transport produces these reports and package node acts on them.
package peerproto
