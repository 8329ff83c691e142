// Package journal keeps a cluster's changes outside of it, and makes any moment of them an archive again.
//
// A journal is a flat set of files in a Store that are written once and never changed: bases, which are archives, and
// segments, which hold the revisions between two moments. The names say all that is needed to choose files, so there is no
// index that could differ from them, and two writers at once only make duplicates. A Manifest beside them says who may write
// there, and with which retention and encryption. docs/BACKUP.md has the format.
//
// A Writer follows a cluster, merges small segments and drops what is too old. A Reader finds and replays moments, and
// verifies and repairs the whole.
package journal
