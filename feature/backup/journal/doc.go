// Package journal stores a cluster's changes outside the cluster, and restores any point in time
// from them as a snapshot file.
//
// A journal is a flat set of immutable files in a Store. A base is a snapshot file, and a segment
// holds the revisions between two points in time. The file names contain all the information needed
// to choose files, so there is no index that could become inconsistent, and two concurrent writers
// merely produce duplicates. A Manifest in the same store records which writer owns the location,
// and its retention and encryption. docs/contributing/formats.md describes the format.
//
// A Writer follows a cluster, merges small segments and deletes expired files. A Reader finds and
// replays points in time, and verifies and repairs a journal.
package journal
