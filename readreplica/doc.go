// Package readreplica serves reads from a node's local state. It measures how stale that state may
// be, delays or rejects reads according to their consistency mode, and reports the replica's
// status.
//
// # Freshness proofs
//
// A probe records the local time t0 and then asks the leader for its confirmed index C. Once this
// node has applied C, its state contains every write that was acknowledged before t0, so a result
// is at most now - t0 old. That time t0 is the freshness proof. It never involves comparing the
// clocks of two machines. Raft heartbeats are not used, because they carry no commit index and
// therefore prove only contact, not freshness.
//
// # Order of a read
//
// A read takes the freshness proof before it opens its view of the state, and reads the clock after
// it has computed the result. The staleness that it reports and compares with max_stale is
// therefore never too small.
//
// # Goroutines
//
// One goroutine probes the leader once per interval. For each response, it starts a short-lived
// goroutine that waits until the index has been applied.
package readreplica
