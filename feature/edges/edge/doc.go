// Package edge implements edges: replicas of a subset of the keys that are not members of the
// cluster, and that open all of their connections themselves. docs/contributing/edge-design.md explains the
// design.
//
// An [Edge] follows one upstream at a time, stores what it receives in a edgedb.Replica, and serves
// the HTTP API from it. It also feeds the other edges of its site, with an upstream.Server.
//
//	parts         receiving large changes in parts
//	relay         an edge as an upstream
//	edge          starting and stopping an edge
//	edge_choose   choosing an upstream
//	edge_dial     dialing the members
//	edge_improve  moving to a better upstream
//	edge_follow   fetching and applying changes
//	edge_sync*    synchronizing the subset, and adding prefixes
//	edge_backfill fetching older history
//	edge_verify   comparing the data with the upstream's
//	edge_paused   the link of a paused edge
//	inquiry       operators' requests for an edge's status and log
//	edge_catalog  reconciling the catalog with an upstream's
//	edge_api      reads, writes and queries of clients
//	edge_status   the edge's status
//	edge_events   the events that the edge logs
package edge
