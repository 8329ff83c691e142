package command

import "time"

// Rival describes a node of this cluster that follows another promotion to the same epoch.
type Rival struct {
	// Node is the node's name, and Revision the revision that it has reached.
	Node     string
	Revision uint64
	// Home is the site that the node takes for the home site, and Promoted is the time of that promotion.
	Home     string
	Promoted time.Time
}
