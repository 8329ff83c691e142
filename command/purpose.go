package command

import (
	"cmp"
	"strings"
)

// HeaderPurpose carries the Purpose of a write.
const HeaderPurpose = "X-Holdfast-Purpose"

// Purpose names the procedure of Holdfast that made a change, in the form KIND:ID. Programs decide by it,
// whereas Author.Reason is for people.
type Purpose string

// PurposeKind is the first part of a Purpose.
type PurposeKind string

// The kinds of purposes.
const (
	PurposeMove     PurposeKind = "move"     // a job that deletes its source; the ID is the job's, if it has one
	PurposeRecovery PurposeKind = "recovery" // a recovered write; the ID is its lost revision
	PurposeRollout  PurposeKind = "rollout"  // a rollout's write; the ID is the rollout's
	PurposeRollback PurposeKind = "rollback" // a write that takes a rollout back; the ID is the rollout's
)

// Of returns the purpose with the given ID.
func (k PurposeKind) Of(id string) Purpose { return Purpose(string(k) + ":" + id) }

// MadeFor returns the kind and the ID of the author's purpose, even if a release that knows no purposes has
// sent or stored the change. Both are empty if a is nil or has none.
func (a *Author) MadeFor() (kind PurposeKind, id string) {
	if a == nil {
		return "", ""
	}
	name, id, _ := strings.Cut(string(cmp.Or(a.Purpose, releasedPurpose(a.Reason))), ":")
	return PurposeKind(name), id
}
