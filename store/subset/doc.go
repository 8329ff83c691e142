// Package subset stores the replica of an edge: the keys under some prefixes with their retained
// history, the replica's Head, and its Catalog.
package subset
