// Package keyplan plans the conditional writes that make keys equal to a desired state, and divides
// them into batches. A nil record stands for an absent key. The callers decide which keys they may
// overwrite, and send the writes.
package keyplan

import "github.com/holdfast-db/holdfast/command"

// Same reports whether both keys are absent, or one is a copy of the other.
func Same(a, b *command.Record) bool {
	if a == nil || b == nil {
		return a == b
	}
	return a.Copied().Equal(b.Copied())
}

// Write returns the operation that makes key a copy of desired, on the condition that the key is
// still as in seen. A delete also succeeds if the key is already gone.
func Write(key string, seen, desired *command.Record) command.TxnOp {
	op := command.TxnOp{Verb: command.VerbDeleteCAS, Key: key}
	if seen != nil {
		op.Index = seen.ModifyRevision
	}
	if desired != nil {
		op.Verb, op.Value, op.Flags, op.TTL = command.VerbCAS, desired.Value, desired.Flags, desired.TTL
	}
	return op
}

// Check returns the operation that fails if an existing key has been changed or deleted since it was seen.
func Check(seen *command.Record) command.TxnOp {
	return command.TxnOp{Verb: command.VerbCheckIndex, Key: seen.Key, Index: seen.ModifyRevision}
}

// Size is the size of a batch, or the limit of that size.
type Size struct{ Keys, Bytes int }

// Deploy is the limit of a deploy. Copies, mirrors and undos write up to this size in one revision, so that no reader
// sees half of a deploy.
var Deploy = Size{Keys: command.MaxDeployKeys, Bytes: command.MaxDeployBytes}

// Add counts one more key, which takes the given number of bytes.
func (s *Size) Add(bytes int) { s.Keys, s.Bytes = s.Keys+1, s.Bytes+bytes }

// Fits reports whether one more key keeps the batch within limit. The first key always fits, so that
// an oversized key gets a batch of its own.
func (s *Size) Fits(bytes int, limit Size) bool {
	return s.Keys == 0 || (s.Keys < limit.Keys && s.Bytes+bytes <= limit.Bytes)
}

// Reaches reports whether the batch is full, for a limit that the last key may exceed.
func (s *Size) Reaches(limit Size) bool { return s.Keys >= limit.Keys || s.Bytes >= limit.Bytes }
