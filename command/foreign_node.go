package command

// A ForeignNode is a node that has tried to connect with the data of another cluster, as the learners
// and edges of a lost cluster do after a rebuild. It is only a report, and must never grant anything.
type ForeignNode struct {
	Site, Name, ClusterID string
	// Votes is set if the node has tried to send Raft messages, so its cluster may still grant locks.
	Votes bool `json:"-"`
}

// ForeignNodeProblem and ForeignNodeRemedy describe a ForeignNode to the operator.
const (
	ForeignNodeProblem = "rejected for belonging to another cluster; such a node keeps serving that cluster's data, and accepts tokens that were deleted here"
	ForeignNodeRemedy  = "if this cluster replaces that one, move the node's data directory away (keep it, as it may have later writes) " +
		"and restart the node, with a new join token if it used one; otherwise correct its --join"
)

// String returns the node's site and name.
func (n ForeignNode) String() string { return n.Site + "/" + n.Name }

// DroppedNodeProblem and DroppedNodeRemedy describe an entry of ReplicaStatus.DroppedNodes to the operator.
const (
	DroppedNodeProblem = "still running after being dropped from the cluster; such a node serves old data until it can rejoin"
	DroppedNodeRemedy  = "run holdfast status on the node to see why it cannot rejoin, or stop it with holdfast operator lockout add --site SITE --node NAME --force"
)
