package command

// One step of a copy or a move is atomic, and has room for a deploy. It handles at most CopyStepKeys keys, and ends before the
// key that would take its keys and values beyond CopyStepBytes, unless that key is its first.
const (
	CopyStepKeys  = MaxDeployKeys
	CopyStepBytes = MaxDeployBytes
)

// CopyRequest asks a node for one step of a copy or a move of keys within the cluster.
type CopyRequest struct {
	// From and To are keys, or prefixes if Recurse is set.
	From, To string
	Recurse  bool `json:",omitempty"`
	// Overwrite allows replacing keys that have different contents.
	Overwrite bool `json:",omitempty"`
	// InSteps allows a prefix that is too large for one step.
	InSteps bool `json:",omitempty"`
	// After is the CopyResult.After of the previous step.
	After string `json:",omitempty"`
	// Progress is the CopyResult.Progress of the previous step. Without it, SourceChanged is never set.
	Progress string `json:",omitempty"`
}

// CopyResult is the outcome of a step.
type CopyResult struct {
	// Keys is the number of source keys that the step has handled, and Bytes is the size of these
	// keys and their values. Replaced counts the keys among them that have overwritten a different key.
	Keys, Bytes, Replaced uint64
	// Ephemeral counts the handled keys that were left out because they end with their session.
	Ephemeral uint64 `json:",omitempty"`
	// MaybeEphemeral is the first key that has got a permanent copy, although it may end with its session.
	MaybeEphemeral string `json:",omitempty"`
	// Total is the number of source keys of all steps. Only the first step reports it.
	Total uint64 `json:",omitempty"`
	// After is the last source key of the step if further steps are needed, and otherwise empty.
	After string `json:",omitempty"`
	// Progress is an opaque summary of the steps so far, if further steps are needed.
	Progress string `json:",omitempty"`
	// SourceChanged is set by the last of several steps. For a copy, it means that the source has
	// changed since the first step. For a move, it means that new keys remain at the source, or that
	// fewer keys were moved than the source had at first.
	SourceChanged bool `json:",omitempty"`
	// Index is a revision that includes the step's writes.
	Index uint64
}
