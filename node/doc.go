// Package node runs one member of a cluster. It drives hashicorp/raft over the storage and the
// transport that it is given, commits writes, provides the index that a read must wait for, and
// manages leadership and membership.
//
// # Components
//
// [Node] only builds, starts and stops components, and routes calls to them. Each component owns
// its state and its background loops. The fields at the top of its struct are its dependencies,
// mostly interfaces that list the methods it calls, so a test can build it without a node
// (fakes_test.go has the usual fakes). assemble.go connects them.
//
// All components share an env, which has the configuration, the logger and the node's lifetime.
// Many also use the ClusterView, the router and the reports, which they hold as concrete types.
//
//	Files         Component        Responsibility
//	raft          RaftRunner       the hashicorp/raft instance and its futures
//	cluster*      ClusterView      members, voters, the leader and links, as known locally
//	router*       router           sends requests to the leader
//	startup       recovery         reconciles the log and the state before Raft starts
//	log_*         LocalLog         finds where the log and the state end
//	              LogKeeper        decides how much of the log to keep
//	read_*        reader           confirms leadership, and waits for the read index
//	write_*       proposer         sends writes to the leader, and resolves lost responses
//	              authorizer       applies site policies and ACLs to forwarded requests
//	              WriteGate        applies the quota, the disk reserve and limits on large writes
//	              WriteTracer      records the spans of traced writes
//	session*      sessions         renews and expires sessions, advances lock queues, and lists lock waiters
//	expiry        expirer          deletes the keys whose TTL has run out
//	restore*      restorer         restores snapshot files
//	task_*        TaskLeases       assigns background tasks to nodes
//	              JournalTracker   tracks how much each journal has stored
//	replica_*     StateGuard       controls access to the state while it is replaced or wrong
//	              verifier         compares the members' state with the leader's
//	              repairer         replaces corrupt or diverged state
//	              pauser           pauses replication to a learner
//	transfer*     StateTransfer    sends and receives state transfers
//	              shortcuts        chooses a state transfer where it is cheaper than the log
//	history_*     compactor        drops old history
//	disk*         DiskMonitor      reacts to a slow, full, hanging or failed disk
//	leader_*      LeaderLoop       starts and stops the leader's work
//	              FailureDetector  detects a failed leader, and starts an election
//	              handover         transfers leadership
//	              watchdog         reacts to stalled replication
//	              LinkWatcher      reacts to faulty links
//	member_*      joiner           forms or joins a cluster
//	              roster           adds and removes members
//	              HealthMonitor    runs autopilot, which promotes and demotes voters
//	              peers            accepts or rejects connecting nodes
//	              lockouts         locks out hosts, and records join tokens
//	edge_*        EdgeRegistry     registers and removes edges; part of the roster
//	              EdgeSurvey       collects the members' reports about edges; part of the registry
//	site_*        promotion        makes another site the home site
//	              fence            stops a node whose epoch or data directory is outdated
//	status*       availability     decides whether this node is degraded
//	              prober           sends and answers freshness probes
//	              reports          holds each member's latest report
//	              traffic          counts each member's requests and state transfers
//	              reporter         describes the node and the cluster to operators
//	              EventLog         logs changes of the leader, the quorum, sites and members
//
// api.go has the exported methods, and calls.go the requests that nodes send each other.
//
// # A write
//
// The proposer asks the router for the leader, and forwards the command unless this node leads. On
// the leader, the authorizer checks a forwarded command and the WriteGate checks that there is room
// for it. It then shares a log entry with concurrent writes (package groupcommit). Raft commits the
// entry, the state machine applies it, and the result returns along the same path. If the response
// is lost, the proposer learns the outcome from the entries that this node applies.
//
// # A read
//
// A read is always evaluated on the node that received it. [Node.ReadIndex] gets the index that
// the node must apply first from the leader, which confirms its leadership with a majority of the
// voters. [Node.Await] waits for that index.
//
// # Goroutines
//
// [Node.Start] lists and starts the background loops of all components. Components start other
// long-lived goroutines with env.spawn, and [Node.Stop] waits for all of these. A goroutine that
// only makes one call to a peer or to Raft is not waited for, and ends with that call.
package node
