// Package clustertests holds the tests that see Holdfast from the outside.
//
// These directories run clusters of real processes, through the package harness:
//
//	api         the HTTP API, Consul's client, the Go client, the CLI, bad input
//	applications  failover as each client sees it, through DNS, proxies and Services
//	ceph        backups and recoveries with Ceph's S3 server
//	consulapi   the tests of Consul's own Go client
//	deploy      Docker Compose, Kubernetes, systemd, arm64, resource limits
//	disks       disks that fail, hang, fill up, lose power or corrupt data
//	failover    lost leaders, transfers, partitions, pauses and wrong clocks, under load
//	guides      the commands of the tutorial and the guides
//	jepsen      every workload under every fault, and the search for planted bugs
//	members     spares, learners, and members that move or rejoin
//	monitoring  metrics, traces, alerts and dashboards
//	recovery    backups, journals, snapshots, undo, disk revert, site promotion
//	remotecopy  send, mirror and compare; migration from and to Consul and etcd
//	security    TLS, ACLs, logins, lockouts, site policies
//	upgrade     the data and the running clusters of earlier releases
//	benchmarks  measurements and their reports (make bench and make bench-*)
//
// These test in other ways:
//
//	compat      the public interfaces, compared with those of the releases
//	core        the core without any feature, in one process
//	goclient    the Go client against whole nodes, in virtual time
//	imports     the rules for which package may import which
//	models      Spin models of Holdfast's own protocols
//	onebinary   the program with which make test runs the unit tests
//	page        the web UI, in Chromium
//	replay      the simulation, with a runtime in which a seed determines everything
//	sim         whole clusters in virtual time
//
// Real and simulated clusters share the packages fault, history, plant, progress and workload.
package clustertests
