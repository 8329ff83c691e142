// Package remotecopy compares, copies and mirrors keys between two stores.
//
// A Store is a key prefix in a Holdfast cluster (Cluster), in Consul or etcd (package foreign), or
// in a file (Spool). Keys are named relative to that prefix. All operations are built on one
// comparison (diff.go). The source splits its keys into ranges and hashes each range, the target
// reports which ranges have the same hash on its side, and only the other ranges are listed.
// Interrupted work therefore needs no checkpoint: it restarts and skips the keys that are already
// equal.
//
//   - Task.Compare reports the differences, or previews a send.
//   - Task.Send writes the differences to the target. Each write is conditional on the key being
//     unchanged since it was compared.
//   - Mirror.Run makes the target equal to the source once, and then follows the source's history,
//     using a cursor that the target stores.
//
// A key that the source does not list is deleted at the target only after a second read confirms
// that it is absent (deletion.go). A mirror reports zero lag only while its source confirms that
// there are no further changes (meter.go).
//
// Clusters communicate with Request and Reply messages (wire.go). Server serves these from a node's
// state, both for other clusters and for the node's own jobs. It is the only place where this
// package checks a token's permissions.
//
// A send runs one goroutine for each target and one for each batch in flight. A mirror runs one
// more, which measures its lag. All of them have exited when the call that started them returns.
package remotecopy
