// Package clustertests tests Holdfast from the outside. It builds the binary, runs whole clusters
// as processes, kills, pauses, stops and partitions their nodes, and checks the results that
// clients saw.
//
// The tests control nodes only through their flags, the HTTP API and the fault switch, a Unix
// socket through which a node can be told to drop traffic. A bug inside the product therefore
// cannot hide itself from the tests.
//
// Files are grouped by prefix:
//
//	harness_*     starting and controlling clusters, test clients, network namespaces
//	api_*         the HTTP API, Consul's client, the Go client, the CLI, bad input
//	failover_*    how fast a lost leader is replaced; leadership transfers
//	faults_*      scripted faults under load: kills, partitions, pauses, wrong clocks
//	disk_*        disks that fail, hang, fill up, lose power or corrupt data
//	member_*      spares, learners, and members that move or rejoin
//	recovery_*    backups, journals, snapshots, undo, disk rollback, site promotion
//	security_*    TLS, ACLs, lockouts, site policies
//	transfer_*    send, mirror and compare; migration from and to Consul and etcd
//	upgrade_*     compatibility with earlier releases
//	deploy_*      Docker Compose, Kubernetes, systemd, resource limits
//	alerts_*      the Prometheus alerts and dashboards (make alerts-test)
//	telemetry_*   metrics and traces
//	jepsen_*      every workload under every fault, in random order (make jepsen)
//	planted_*     bugs built in on purpose, which the checkers must detect
//	measure_*     benchmarks and their reports (make bench and make bench-*)
//	imports_*     the rules for which package may import which
//
// The -long flag runs more scenarios, and runs them for longer.
//
// Most tests end with a final check: partitions are healed, all nodes are started, and all must
// reach the same revision and lineage, with no panic in any log. A failed test keeps its logs and
// data on disk and prints their location.
//
// No other package imports this one.
package clustertests
