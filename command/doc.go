// Package command defines the types that all layers of Holdfast share, including the Go client.
//
//   - Write commands ([Command]), their encoding ([Proposal]), and their results ([Result]).
//   - The data that reads return ([Record], [Change], [Session]), and the consistency options of a
//     read ([ReadOptions]).
//   - Errors that keep their identity across the network ([Error]), such as [ErrNoLeader] and
//     [ErrKeyNotFound]. Test for them with errors.Is.
//   - The JSON types of the HTTP API for status, jobs, backups and other operations.
//
// Applications mostly need the errors, and the types that package client returns. The commands and
// their encoding are used between nodes.
//
// A few terms appear throughout. A revision is the value of a cluster-wide counter that increases
// with each change. A site is a location with one or more nodes. All voters are at the home site,
// and other sites have learners, which replicate the data but do not vote. The epoch increases when
// another site is promoted to home site. A setting is a named, replicated value that the cluster
// stores for its own use, separately from user keys. A journal is a copy of history in files
// outside the cluster.
//
// A reader of the core can skip three groups of files: api_*.go has the JSON types, feature_*.go the
// commands of features, and recovery_*.go the records of lost history. The file setting_table.go declares
// the cluster settings.
//
// Within this module, the package imports only its subpackages and a small utility package, so every
// other package may import it.
package command
