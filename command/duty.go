package command

import "time"

// Duty is work that one node does for the cluster, as the leader sees it.
type Duty struct {
	Name string
	// Node and Site are of the member that holds it, or held it last.
	Node, Site string
	// Held is false once the holder has been silent for so long that another may take over.
	Held   bool
	Silent time.Duration
	// Report is what a holder said of its work last.
	Report []byte
}
