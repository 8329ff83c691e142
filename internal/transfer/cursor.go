package transfer

import (
	"crypto/rand"
	"encoding/json"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// Cursor says how far a mirror is. The target stores it in one step with the writes that it speaks of.
type Cursor struct {
	// At is the source's position that the target shows; zero while all keys are compared.
	At Position `json:",omitzero"`
	// Incomplete: the target has refused keys since they were last compared.
	Incomplete bool `json:",omitempty"`
	// Origins are all the places that the keys have come through.
	Origins []Origin `json:",omitempty"`
	Updated time.Time
	// Nonce makes each stored cursor differ from all before it.
	Nonce string
}

// stored is the cursor as a target keeps it that has rejected some of the batch, or none.
func (c Cursor) stored(rejected bool) []byte {
	c.Incomplete, c.Updated, c.Nonce = c.Incomplete || rejected, time.Now().UTC(), rand.Text()
	b, err := json.Marshal(c)
	if err != nil {
		panic(err) // plain structs always marshal
	}
	return b
}

// decodeCursor reads a stored cursor. One that cannot be read is as none: the mirror compares all keys.
func decodeCursor(stored []byte) (c Cursor) {
	if json.Unmarshal(stored, &c) != nil {
		return Cursor{}
	}
	return c
}

// Status is the mirror as the API shows it.
func (o *Owned) Status() command.MirrorStatus {
	c := decodeCursor(o.Cursor)
	return command.MirrorStatus{Mirror: o.Mirror, Revision: c.At.Revision, Updated: c.Updated, Incomplete: c.Incomplete}
}

// Origin says that the keys under Under, named as a store names them, are those of a scope in some cluster.
type Origin struct {
	Under   string `json:",omitempty"`
	Cluster string
	command.Scope
}

// origins lists where a store's keys are, and where mirrors have brought them from, over any number of steps.
func (i *Info) origins() []Origin {
	all := []Origin{{Cluster: i.Cluster, Scope: i.Scope}}
	for _, m := range i.Mirrors {
		for _, o := range decodeCursor(m.Cursor).Origins {
			here := command.Scope{Prefix: m.Prefix + o.Under, Except: o.Except}
			if both, ok := here.Intersect(i.Scope); ok {
				all = append(all, Origin{
					Under: both.Prefix[len(i.Scope.Prefix):], Cluster: o.Cluster,
					Scope: command.Scope{Prefix: o.Prefix + both.Prefix[len(here.Prefix):], Except: both.Except},
				})
			}
		}
	}
	return all
}

// checkCircle refuses a mirror that would overwrite keys which its own source is made of.
func checkCircle(from, to *Info) error {
	for _, o := range from.origins() {
		if o.Cluster == to.Cluster && o.Overlaps(to.Scope) {
			return command.ErrInvalidJob.With("mirrors would form a circle: %q at the source comes from %q at the target", from.Scope.Prefix+o.Under, o.Prefix)
		}
	}
	return nil
}
