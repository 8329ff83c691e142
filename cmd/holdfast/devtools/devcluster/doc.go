// Package devcluster runs a three-site cluster on this machine for experiments. Its five members,
// and any edges at further sites, are separate processes that can be cut off, killed and restarted.
//
// Open reserves the cluster's directory, Start starts the nodes, and Close stops them. In between,
// other processes control the cluster through a socket in its directory; see Do and Nodes.
//
// Each node also serves a socket, its fault switch, which sets the sites and nodes that it is cut
// off from; see ServeFaultSwitch.
package devcluster
