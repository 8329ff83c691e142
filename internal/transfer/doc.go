// Package transfer compares, copies and mirrors keys between two stores.
//
// A Store is a prefix in a cluster of Holdfast (Cluster), in another system (package foreign) or in a file (Spool). Keys
// are named without that prefix. Everything rests on one comparison (diff.go): the source cuts its keys into ranges and
// hashes each, the target says which of its own ranges have the same hash, and only the others are listed. So work that
// was interrupted needs no checkpoint: it begins anew, and passes over what is there.
//
//	Task.Compare  names the differences, or previews a send
//	Task.Send     writes them to the target, each on the condition that the key is still as it was seen
//	Mirror.Run    does the same once, then follows the source's history behind a cursor that the target keeps
//
// A key that a source does not list is deleted at a target only after a second read (deletion.go), and a mirror reports
// no lag only while its source confirms that there are no further changes (meter.go).
//
// Clusters talk by Request and Reply (wire.go). Server answers them from a node's state, for other clusters and for
// the node's own jobs alike, and is the one place where a token's rights are judged.
//
// Goroutines: a send has one for each target and one for each batch in flight; a mirror has one more that measures its
// lag. All have ended when the call that began them returns.
package transfer
