package command

// The outcomes of waiting for sites or journals.
const (
	AwaitDone    = "done"
	AwaitTimeout = "timeout"
)

// Awaited is the outcome of waiting for sites (the await parameter) and journals (the journaled
// parameter). The last line of the response to an import or an undo contains it.
type Awaited struct {
	// Await is AwaitDone or AwaitTimeout. It is empty if the node did not wait, for example because
	// it is too old to support waiting for this kind of request. The writes are committed in any
	// case.
	Await string `json:",omitempty"`
	// Journaled is a comma-separated list of the requested journals that have the writes on disk.
	Journaled string `json:",omitempty"`
	// MissingCount is the number of requested sites that had not confirmed the writes when the wait
	// ended. MissingSites is a comma-separated list of the first 20 of them.
	MissingSites string `json:",omitempty"`
	MissingCount int    `json:",omitempty"`
	// ClonedEdges is a comma-separated list of the first 20 cloned edges at those sites. Such an edge
	// cannot confirm a write.
	ClonedEdges string `json:",omitempty"`
	// ExcludedSites is a comma-separated list of the first 20 awaited sites whose edges hold none of the
	// written keys. Those edges confirm the revision without receiving the keys.
	ExcludedSites string `json:",omitempty"`
	// ExcludedKeys is a comma-separated list of the first 5 written keys that no awaited site holds, URL-encoded.
	ExcludedKeys string `json:",omitempty"`
	// UncheckedSites is a comma-separated list of the first 20 awaited sites whose policies the node does not know.
	UncheckedSites string `json:",omitempty"`
	// EmptySites is a comma-separated list of the first 20 selected sites that have labels but no nodes.
	EmptySites string `json:",omitempty"`
}
