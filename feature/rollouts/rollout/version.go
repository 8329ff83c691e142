package rollout

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/keyplan"
)

// version holds the keys under a prefix, by their names without that prefix.
type version map[string]*command.Record

// readVersion returns the keys under prefix, which must fit into a deploy. Their values are valid until v is closed.
func readVersion(v command.View, prefix string) (version, error) {
	keys, bytes := version{}, 0
	fits := func() bool { return len(keys) <= command.MaxDeployKeys && bytes <= command.MaxDeployBytes }
	err := v.Scan(prefix, "", func(rec command.Record) bool {
		rec.Key = strings.Clone(rec.Key)
		keys[rec.Key[len(prefix):]] = &rec
		bytes += len(rec.Key) - len(prefix) + len(rec.Value)
		return fits()
	})
	if err == nil && !fits() {
		err = obstaclef("%q has more than %d keys or %d MiB, which is the limit of a deploy",
			prefix, command.MaxDeployKeys, command.MaxDeployBytes>>20)
	}
	return keys, err
}

// size returns the bytes of the names and the values.
func (v version) size() (bytes int) {
	for name, rec := range v {
		bytes += len(name) + len(rec.Value)
	}
	return bytes
}

// encode returns the version as an encoded transaction that sets its keys, and the hash of those bytes.
func (v version) encode() (encoded []byte, hash string) {
	txn := command.Txn{Ops: make([]command.TxnOp, 0, len(v))}
	for _, name := range names(v) {
		txn.Ops = append(txn.Ops, keyplan.Write(name, nil, v[name]))
	}
	encoded = command.Append(nil, &txn)
	sum := sha256.Sum256(encoded)
	return encoded, hex.EncodeToString(sum[:])
}

// version returns the stored version with the given hash. The caller must not modify it.
func (s *state) version(hash string) (version, error) {
	if v, ok := s.versions[hash]; ok {
		return v, nil
	}
	encoded, revision, err := s.view.Setting(settingsOfVersions + hash)
	if err != nil {
		return nil, err
	} else if revision == 0 {
		return nil, obstaclef("the stored version %s is missing", hash)
	}
	p, _, err := command.DecodeProposal(slices.Clone(encoded))
	if err != nil {
		return nil, fmt.Errorf("decode version %s: %w", hash, err)
	}
	v := version{}
	for op := range command.Ops(p.Command) {
		v[op.Key] = &command.Record{Value: op.Value, Flags: op.Flags, TTL: op.TTL}
	}
	s.versions[hash] = v
	return v, nil
}

// names returns the sorted names of the keys that any of the versions has.
func names(versions ...version) (all []string) {
	for _, v := range versions {
		all = slices.AppendSeq(all, maps.Keys(v))
	}
	slices.Sort(all)
	return slices.Compact(all)
}

// differences returns the sorted names of the keys in which two versions differ.
func differences(a, b version) []string {
	return slices.DeleteFunc(names(a, b), func(name string) bool { return keyplan.Same(a[name], b[name]) })
}

// lastChange returns the lowest X-Consul-Index that a read of the current keys under prefix can have had.
// PrefixRevision alone may be higher, because it rises when unrelated deletes are compacted.
func lastChange(v command.View, prefix string) (last uint64, err error) {
	if revision, err := v.PrefixRevision(prefix); err != nil || revision > v.OldestRevision() {
		return revision, err
	}
	err = v.ScanKeys(prefix, "", func(_ string, modified uint64) bool {
		last = max(last, modified)
		return true
	})
	return last, err
}
