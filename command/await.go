package command

// The outcomes of waiting for sites or journals.
const (
	AwaitDone    = "done"
	AwaitTimeout = "timeout"
)

// Awaited is the outcome of the parameters await and journaled, as the last line of an import or undo reports it.
type Awaited struct {
	// Await is AwaitDone or AwaitTimeout. It is empty if the node did not wait, which is also true of a node that is too
	// old to support waiting there. The writes are committed in any case.
	Await string `json:",omitempty"`
	// Journaled lists, separated by commas, those of the requested journals that have the writes on disk.
	Journaled string `json:",omitempty"`
}
