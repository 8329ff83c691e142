// Package node is one running member: it runs Raft over the parts it is given,
// groups writes, settles which index a read needs, joins, leads, hands over and
// stops.
//
// # A write
//
// Propose finds the leader. On the leader the write joins a group that shares
// one log entry (package groupcommit); elsewhere it travels to the leader on the node port
// (calls.go) and joins a group there. Raft commits the entry, the state machine
// applies it, and the results come back on the calls that asked. When an answer
// is lost, the node finds out from its own state machine what became of the write
// (write_pending.go).
//
// # A read
//
// A read is evaluated on the node that was asked, always. ReadIndex gets the
// index the node must have applied first, from the leader, which confirms its
// leadership by a round among the voters (read_index.go); Await waits for it.
//
// # The files
//
// The first word of a file's name says its subject:
//
//	write_    a write: proposed, grouped into entries, logged, applied, and its outcome
//	read_     the index that a read waits for
//	leader_   who leads: found dead, elected, preferred, handed over, watched
//	link_     links between nodes: their faults, who should lead given these, and round trips
//	member_   who belongs to the cluster and who votes, and how each of them does
//	copy_     contents taken from others: catching up, comparing, repairing, pausing
//	site_     another home: planned, claimed, entered, and those it left behind
//	session_  sessions that nobody renews, and those that wait for locks
//	archive_  an archive in the place of everything
//
// config.go and node.go say what a node is made of and how it lives, startup.go brings it to
// where it was, calls.go lists what nodes ask each other, disk.go deals with disks that hang,
// fail, are slow or full, and statemachine.go stands between Raft and the state machine.
//
// # Goroutines
//
//	leadership       follows Raft's state: opens and closes the group, proposes the
//	                 term command (leader_term.go)
//	autopilot        judges the members, gives and takes votes, while leading (member_autopilot.go)
//	membership       forms or joins the cluster, announces changed addresses (member_join.go)
//	housekeeping     sizes the log, warns of learners that will need more of it, remembers
//	                 what peers were seen to hold
//	compaction       moves the compaction point, while leading (history_compaction.go)
//	repairLoop       repairs or replaces contents that are bad (copy_repair.go)
//	fenceLoop        ends the node's part when another site has become home (site_epoch.go)
//	sessions         ends sessions nobody renews, while leading (session_timers.go)
//	watchDisk        watches the disk, and draws the consequences (disk.go)
//	watchReplication sees that members and the leader itself come further (leader_watchdog.go)
//	watchLinks       acts on link probes, and judges whether the node is degraded (link_watch.go)
//	detectFailures   looks whether the term has a leader, and acts when it has none
//	                 (leader_detector.go), with a watch while there is one
//	group            one per entry in flight, ends when nothing is pending
//
// All are started by Start and have ended when Stop returns, but for those that
// wait for an answer the library never gives once it is shut down.
package node
