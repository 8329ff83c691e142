// Package upstream feeds edges. Every member runs a [Server], and so does every edge, as a relay for the
// other edges of its site. A [Source] is the part that differs between the two.
//
//	server*  the upstream's side of a link
//	member*  a member as a Source: its index of changes, and each site's catalog
//	parts    sending large changes in parts, and resuming them
//	inquiry  operators' requests for an edge's status and log
package upstream
