// Package harness builds the binary, and runs clusters of processes for the tests in the
// directories beside it. Start with [StartCluster].
//
// It controls nodes only through their flags, the HTTP API and the fault switch, a Unix socket
// through which a node can be told to drop traffic. A bug inside the product therefore cannot hide
// itself from the tests.
//
// Most tests end with a final check: partitions are healed, all nodes are started, and all must
// reach the same revision and lineage, with no panic in any log. A failed test keeps its logs and
// data on disk and prints their location.
package harness
