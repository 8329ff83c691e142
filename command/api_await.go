package command

import (
	"fmt"
	"strings"
)

// The outcomes of waiting for sites or journals.
const (
	AwaitDone    = "done"
	AwaitTimeout = "timeout"
)

// Awaited is the outcome of waiting for sites (the await parameter) and journals (the journaled
// parameter). The last line of the response to an import or an undo contains it.
type Awaited struct {
	// Await is AwaitDone or AwaitTimeout. It is empty if the node did not wait. The writes are
	// committed in any case.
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
	// Undelivered is set if that is true of every awaited site.
	Undelivered bool `json:",omitempty"`
	// ExcludedKeys is a comma-separated list of the first 5 written keys that no awaited site holds, URL-encoded.
	ExcludedKeys string `json:",omitempty"`
	// UncheckedSites is a comma-separated list of the first 20 awaited sites whose policies the node does not know.
	UncheckedSites string `json:",omitempty"`
	// EmptySites is a comma-separated list of the first 20 selected sites that have labels but no nodes.
	EmptySites string `json:",omitempty"`
}

// Err returns ErrAwaitTimeout with the given revision and the sites that lack it, unless the wait was satisfied.
func (a Awaited) Err(revision uint64) error {
	if a.Await == AwaitDone {
		return nil
	}
	e, lacking := *ErrAwaitTimeout, "the awaited sites or journals have not confirmed it"
	if a.MissingCount > 0 {
		e.Hint = fmt.Sprintf("check holdfast nodes --behind %d, or allow a longer wait", revision)
	}
	switch names := strings.Split(a.MissingSites, ","); {
	case a.MissingCount > len(names):
		lacking = fmt.Sprintf("not confirmed by %s and %d more", strings.Join(names, ", "), a.MissingCount-len(names))
	case a.MissingCount > 0:
		lacking = "not confirmed by " + strings.Join(names, ", ")
	case a.Journaled != "":
		lacking = "confirmed only by " + a.Journaled
	}
	if a.ClonedEdges != "" {
		lacking += ", and a cloned edge cannot confirm writes: " + strings.ReplaceAll(a.ClonedEdges, ",", ", ")
	}
	e.Message = fmt.Sprintf("the write is committed at revision %d, but %s", revision, lacking)
	return &e
}
