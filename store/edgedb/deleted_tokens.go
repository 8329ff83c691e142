package edgedb

import (
	"bytes"
	"crypto/sha256"
	"os"
	"slices"
	"strings"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/sumfile"
)

// A catalog has no history, so a replica lists the tokens that it has last deleted. The list only decides
// with which error a cut-off edge rejects a token. Its file therefore needs no checksum and no sync.
const (
	fingerprintSize  = 8
	maxDeletedTokens = 1024
)

// fingerprints holds short hashes of the names of catalog entries, oldest first. It is immutable.
type fingerprints []byte

func fingerprint(entry string) []byte {
	sum := sha256.Sum256([]byte(entry))
	return sum[:fingerprintSize]
}

// SettingDeleted reports whether name is the setting of a token that the replica has recently deleted.
func (v *View) SettingDeleted(name string) bool {
	entry := EntryOfSetting + name
	return v.deleted != nil && v.s.Catalog.get(entry) == nil && bytes.Contains(*v.deleted, fingerprint(entry))
}

func (r *Replica) loadDeletedTokens() {
	list, _ := os.ReadFile(r.path(deletedName)) // without it, deleted tokens count as unknown
	r.deleted.Store(new(fingerprints(list)))
}

// noteDeletedTokens lists the tokens of old that next lacks. The caller holds publishing.
func (r *Replica) noteDeletedTokens(old, next *Catalog) {
	if next.get(EntryLost) != nil || next.get(EntryPartial) != nil {
		return // a missing token may still be valid
	}
	var added fingerprints
	for _, entry := range next.DiffFrom(old).Delete {
		if strings.HasPrefix(entry, EntryOfSetting+command.SettingsOfSecrets) {
			added = append(added, fingerprint(entry)...)
		}
	}
	if len(added) == 0 {
		return
	}
	list := slices.Concat(*r.deleted.Load(), added)
	list = list[max(0, len(list)-maxDeletedTokens*fingerprintSize):]
	r.deleted.Store(&list)
	r.saveDeletedTokens()
}

// saveDeletedTokens writes the list. If that fails, the next commit tries again. The caller holds publishing.
func (r *Replica) saveDeletedTokens() {
	// The file is not truncated, so that it keeps its space on a full disk.
	err := sumfile.Overwrite(r.path(deletedName), *r.deleted.Load(), sumfile.Options{Create: true})
	r.deletedUnsaved = err != nil
	if err != nil {
		r.log.Debug("cannot save the list of deleted tokens", "error", err)
	}
}
