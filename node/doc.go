// Package node runs one member of a cluster. It drives hashicorp/raft over the storage and the
// transport that it is given, commits writes, provides the index that a read must wait for, and
// manages leadership and membership.
//
// # Layers
//
// [Node] only builds, starts and stops components, and routes calls to them: the files api*.go and the components that it embeds have
// the methods for its owner, and calls.go has the requests of other nodes. The components are in a stack of packages under internal,
// each of which imports only those below it:
//
//	status      freshness probes, and reports for operators
//	service     the leader's own work: terms, sessions, expiry, compaction and restores
//	lostwrites  detection of lost writes
//	membership  joining, autopilot, lockouts and site promotion
//	failover    detection of a failed leader, stalled replication and faulty links
//	request     reads and writes
//	replica     verification, repair and state transfers
//	storage     the log, the state, the disk and the journals
//	handover    leadership transfers
//	core        configuration, Raft, the view of the cluster and the route to the leader
//
// The file layer.go of each package lists its components and connects them. A component owns its state
// and its background loops. The fields at the top of its struct are its dependencies. Package coretest
// assembles any layer without a cluster.
//
// A component that needs something from a higher layer reads a fact that has been published in core.Facts, or
// posts a request on a channel. The exceptions are core.Fleet and those in core.Callbacks. Events of Raft and of
// the state machine arrive at the Node, which passes them down.
//
// # Goroutines
//
// [Node.Start] lists and starts the background loops of all components. Components start other
// long-lived goroutines with core.Env.Spawn, and [Node.Stop] waits for all of these. A goroutine that
// only makes one call to a peer or to Raft is not waited for, and ends with that call.
package node
