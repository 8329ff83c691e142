// Package transport carries all traffic between nodes: Raft messages, calls (RPCs), state
// transfers, liveness pings and link probes. Everything uses one TCP port. Each connection serves a
// single purpose for its whole life, so a heartbeat never waits behind bulk data.
//
// # Handshake
//
// Each side starts a connection with a fixed preface and a greeting that gives its identity,
// cluster ID and epoch. The dialing side also names the server ID that it wants to reach. Before
// anything else is sent, both sides check the server ID, the cluster ID and the epoch, and then
// call Node.Check. Raft and state transfers require both nodes to be in the same cluster. Calls are
// also allowed while one of the nodes has not joined a cluster yet.
//
// # Raft
//
// Transport implements raft.Transport. Its server addresses are server IDs, which are resolved to a
// host and port when a connection is opened.
//
// It is not built on hashicorp/raft's NetworkTransport, because that type hides its channel to
// Raft. Rejecting TimeoutNow and injecting a commit index would need an extra goroutine between the
// network and Raft, on the path of every entry. Here, each connection's goroutine decodes a request
// and passes it directly to Raft, or to Raft's heartbeat handler. Decoded entries share memory with
// the buffer that they were read into.
//
// Unlike NetworkTransport, this transport also:
//
//   - holds replication to an unreachable or paused peer, so that Raft does not count or log
//     failures (raft_hold.go)
//   - limits a request to the data that the peer accepts in about two seconds (raft_append.go), and
//     applies no timeout while the request makes progress (conn_progress.go)
//   - compresses requests of 1 KiB or more to other sites, if that saves time (raft_compress.go)
//   - continues a large request to another site where a broken connection has interrupted it
//     (raft_resume.go)
//   - sends few heartbeats to an idle learner at another site, whose own calls show that both ends
//     are alive (raft_quiet.go)
//   - repeats a request immediately if a pooled connection turns out to be dead
//   - keeps Raft from mistaking a broken pipeline for contact with the peer
//
// Replication and state transfers to another site share Config.WANRate. They also reduce their data
// in flight when the round-trip time rises, which keeps router queues short for small, urgent
// messages (conn_wan.go). A link of 30 KB/s is sufficient.
//
// # Calls
//
// All calls to a peer share one connection, on which responses may arrive out of order. Senders
// append frames to a buffer, and one goroutine passes the whole buffer to the kernel in a single
// write. Both sides send pings. When the peer falls silent, all calls that are waiting for it fail
// together. Large requests to another site use a second connection, which is paced like replication.
//
// # State transfers
//
// A state transfer (called a "copy" in exported names) streams a node's state to another node. Each
// transfer has its own connection, so that a slow receiver does not delay others. The stream is
// sent in chunks, and the receiver verifies each chunk before returning any of its data.
//
// The sender compresses chunks while that speeds up a slow link, limits all of its transfers
// together to Config.CopyRate, and sends keep-alives while its handler has no data. A transfer may
// take any amount of time as long as it makes progress. The transport does not resume an
// interrupted transfer; that is up to the caller and the handler.
//
// # Watches
//
// A watch tracks whether a peer's process is alive. It uses a dedicated connection that carries
// only pings and the peer's reports about itself. A watch distinguishes a process that has exited
// (its port refuses connections, or a new process responds) from a process that is silent (nothing
// arrives from it on any connection).
//
// # Probes
//
// Heartbeats and pings are small, so they can pass over links that cannot carry entries.
// MonitorLinks tests links with full-size messages on dedicated connections (probe_prober.go), and
// voters share the results with each other (probe_monitor.go).
//
// # Edge links
//
// An edge is not a member and has no Transport. It has one EdgeLink to its upstream, which it dials
// itself, and which carries its calls in smaller frames and without regular pings (edge_link.go). A
// member accepts such links on its peer port and passes them to Config.Edges. Between sites, large
// frames are sent in parts, so that small ones can pass them (edge_parts.go).
//
// # Goroutines
//
// The Transport owns these goroutines, and Close waits for all of them to exit:
//
//	accept         one, from Serve until Close; accepts connections
//	serve          one per accepted connection; reads it, and also responds
//	               to Raft and state transfer requests
//	connect        one per outgoing call connection; dials, then reads
//	writeLoop      one per call connection on each side; writes and pings
//	worker         one per call being handled; up to 64 idle ones are kept
//	read           one per replication pipeline; reads the responses
//	announce       one per replication pipeline; sends commit notices
//	(unnamed)      at most one, while InjectHeartbeat waits for Raft
//	keepConnected  one per watch; dials and reads
//	ping           one per outgoing watch connection
//	prober         one per monitored link and kind of connection
//	keepAlive      one per outgoing transfer; sends keep-alives
//	(unnamed)      one per outgoing transfer; notices when the receiver closes
package transport
