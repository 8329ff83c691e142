package filescmd

import (
	"crypto/sha256"
	"crypto/subtle"
	"fmt"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/delivery/origin"
	"github.com/holdfast-db/holdfast/feature/delivery/source"
)

const (
	// smallDirectory is the number of files and folders up to which a watch looks for local changes at each change of the keys.
	smallDirectory = 200
	// examineInterval is the least time after which it does so anyway. A large directory waits examineDelay for each entry.
	examineInterval, examineDelay = 15 * time.Second, time.Millisecond
)

// keySummary describes a set of keys in a way that one change can update, whatever their number is.
type keySummary struct {
	digest    [sha256.Size]byte // covers names, flags and values
	revisions uint64            // the sum, which grows if a key is written again
	count     int
}

// add adds a record if sign is 1, and removes it if sign is -1.
func (s *keySummary) add(r *command.Record, sign int) {
	hash := sha256.New()
	fmt.Fprintf(hash, "%q %d ", r.Key, r.Flags)
	hash.Write(r.Value)
	subtle.XORBytes(s.digest[:], s.digest[:], hash.Sum(nil))
	s.revisions += uint64(sign) * r.ModifyRevision
	s.count += sign
}

// summaryPrefix begins the digest of a keySummary, and tells it from a hooks.LayerDigest.
const summaryPrefix = "sum-"

// offer implements followTarget.offer. The excluded keys are no part of the version.
func (p *puller) offer(keys source.Snapshot) version {
	w, before := &p.writer, p.view
	p.view, p.tried = keys[0], nil
	for key, r := range p.view.Since(before) {
		name := strings.TrimPrefix(key, p.prefix)
		w.Want(name, r)
		if name == "" || w.Filter.Excludes(name) {
			continue
		}
		if before != nil {
			if old, existed := before.Get(key); existed {
				p.summary.add(&old, -1)
			}
		}
		if r != nil {
			p.summary.add(r, 1)
		}
	}

	isDue := time.Since(p.examined) >= max(examineInterval, time.Duration(w.Len())*examineDelay)
	otherPull := origin.At(w.Dir).Revision != p.recorded
	if isDue || otherPull || (w.Outdated() && w.Len() <= smallDirectory) {
		w.Examine = true
	}
	digest := fmt.Sprintf("%s%x", summaryPrefix, p.summary.digest)
	return version{digest: digest, layers: []string{digest}, generation: p.summary.revisions, empty: p.summary.count == 0}
}
