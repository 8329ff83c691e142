// Package agent runs a node. It builds the store, fsm, transport, node, readreplica and http
// components, monitors the disk, and closes the components in reverse order. If the disk fails, it
// restarts the node in the same process. One such start-to-stop cycle is called a run.
//
//	config.go     the node's configuration
//	host.go       its environment: network, clock and log
//	run.go        the steps of one run, and the restart loop
//	start.go      startup steps that wait for the disk
//	formed.go     evidence that the configuration has already formed a cluster
//	backup.go     warnings of a backup that is missing or on the data disk
//	nodeinfo.go   the transport's view of the node
//	apinode.go    the HTTP API's view of the node
//	recovery.go   disk failures, and restarts after them
//	standby.go    the switch to the standby directory
//	outdated.go   the reset of an outdated data directory
//	listeners.go  the client ports
//	access.go     address ranges for clients and peers
//	tls.go        the node's certificate, and the cluster's TLS setting
//	admission.go  lockouts and join tokens
//	acl.go        ACL settings and the audit log
//	features.go   the list of features
//	metrics.go    the components' metrics
//	logfilter.go  suppression of repeated warnings
//	recentlog.go  the last lines of an edge's log
package agent
