// Package devcluster runs a cluster of three sites on this machine, to try things on: five
// nodes, each a process of its own, that can be cut off, killed and started again.
//
// Open takes the cluster's directory, Start starts the nodes, Close stops them. Meanwhile
// other processes reach the cluster through a socket in its directory: see Order and Nodes.
//
// A node takes orders, too: its fault switch says which others it is cut off from.
package devcluster
