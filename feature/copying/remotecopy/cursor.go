package remotecopy

import (
	"crypto/rand"
	"encoding/json"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
)

// Cursor records the progress of a mirror. The target stores it atomically with the writes that it
// covers.
type Cursor struct {
	// At is the source position that the target has reached. It is zero during a resync.
	At HistoryPoint `json:",omitzero"`
	// Reached is set during a resync, to the value that At had before. A run that takes over the
	// resync needs it to notice that the source has gone back.
	Reached HistoryPoint `json:",omitzero"`
	// Incomplete is true if the target has rejected keys since the start of the last resync, or if the source is an unfinished mirror.
	Incomplete bool `json:",omitempty"`
	// TTLs is true if the last resync has copied TTLs.
	TTLs bool `json:",omitempty"`
	// Origins lists every store that the keys have passed through. It is used to detect cycles of
	// mirrors.
	Origins []Origin `json:",omitempty"`
	command.SourceGuarantees
	Updated time.Time
	// Nonce makes each stored cursor unique.
	Nonce string
}

// stored encodes the cursor for the target to store. rejected reports whether the target has
// rejected any item of the batch.
func (c Cursor) stored(rejected bool) []byte {
	c.Incomplete, c.Updated, c.Nonce = c.Incomplete || rejected, time.Now().UTC(), rand.Text()
	return bytesutil.MustJSON(c)
}

// decodeCursor decodes a stored cursor. It returns the zero Cursor for invalid data, which makes
// the mirror resync.
func decodeCursor(stored []byte) (c Cursor) {
	if json.Unmarshal(stored, &c) != nil {
		return Cursor{}
	}
	return c
}

// Status returns the mirror's status in the form that the API reports.
func (o *Owned) Status() command.MirrorStatus {
	c := decodeCursor(o.Cursor)
	return command.MirrorStatus{Mirror: o.Mirror, Revision: c.At.Revision, Updated: c.Updated, Incomplete: c.Incomplete, SourceGuarantees: c.SourceGuarantees}
}

// Origin records where some of a store's keys were mirrored from. Under is the relative prefix of
// those keys. Cluster and Scope identify the keys that they are a copy of.
type Origin struct {
	Under   string `json:",omitempty"`
	Cluster string
	command.Scope
}

// origins returns the store's own scope, followed by all scopes from which mirrors have copied its
// keys, directly or through other mirrors.
func (i *Info) origins() []Origin {
	all := []Origin{{Cluster: i.Cluster, Scope: i.Scope}}
	for _, m := range i.Mirrors {
		for _, o := range decodeCursor(m.Cursor).Origins {
			here := command.Scope{Prefix: m.Prefix + o.Under, Except: o.Except}
			if both, ok := here.Intersect(i.Scope); ok {
				all = append(all, Origin{
					Under: both.Prefix[len(i.Scope.Prefix):], Cluster: o.Cluster,
					Prefix: o.Prefix + both.Prefix[len(here.Prefix):], Except: both.Except,
				})
			}
		}
	}
	return all
}

// checkCircle rejects a mirror that would form a cycle. That is the case if the source's keys are
// themselves mirrored from keys that the new mirror would overwrite.
func checkCircle(from, to *Info) error {
	for _, o := range from.origins() {
		if o.Cluster == to.Cluster && o.Overlaps(to.Scope) {
			return command.ErrInvalidJob.With("mirrors would form a cycle: %q at the source is itself mirrored from %q at the target",
				from.Scope.Prefix+o.Under, o.Prefix)
		}
	}
	return nil
}
