// Package sim runs whole clusters in virtual time. Every member is built by package agent, as in
// the real binary and including its HTTP API. All members run in one testing/synctest bubble and
// communicate over the in-memory network of package simnet. Timers take no real time, so an hour of
// elections and faults runs in about half a minute. The workloads, faults and checkers are the same
// as in the tests with real processes.
//
//	cluster.go       building, starting, stopping and killing members
//	target.go        the implementation of fault.Target
//	edges.go         adding edges to a cluster, and checking them
//	phases.go        triggering state transfers, compactions and leadership transfers
//	raft.go          the hooks through which faults reach into Raft
//	invariants*.go   observing Raft and checking its invariants
//	canaries.go      the keys with which a fault checks what a node serves
//	clock.go         a clock for each member
//	slow.go          disk and apply latencies
//	image.go         copying the data directory of a killed process
//	disks.go         disks that track syncs, lose power and fail
//	run.go           turning a seed into a scenario, and running it
//	sim_test.go      the random seeds (make sim SEEDS=n)
//	planted_test.go  the planted bugs that the simulation must find
//
// No other package imports sim.
package sim
