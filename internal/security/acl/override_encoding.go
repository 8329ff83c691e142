package acl

import (
	"cmp"
	"encoding/binary"
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
)

// Changed returns a channel that is closed when the result of Encode may have changed.
func (o *Overrides) Changed() <-chan struct{} { return o.changed.Wait() }

// Encode returns the overrides for Load, in at most limit bytes, and reports whether all of them fit.
// owner is the ID of the member, because the revisions mean nothing to a node with other data.
//
//	1 if overrides are missing | owner | for each: name | value | create and modify revision | epoch | revision
func (o *Overrides) Encode(owner string, limit int) (b []byte, fits bool) {
	o.mu.Lock()
	all, lost := slices.Collect(maps.Values(o.settings)), o.lost
	o.mu.Unlock()
	slices.SortFunc(all, func(a, b override) int {
		return cmp.Or(cmp.Compare(a.rank(), b.rank()), strings.Compare(a.Name, b.Name))
	})
	b, fits = bytesutil.AppendText([]byte{0}, owner), true
	for _, s := range all {
		next := bytesutil.AppendText(bytesutil.AppendText(b, s.Name), string(s.Value))
		for _, n := range []uint64{s.CreateRevision, s.ModifyRevision, s.at.Epoch, s.at.Revision} {
			next = binary.AppendUvarint(next, n)
		}
		if len(next) <= limit {
			b = next
		} else {
			fits = false
		}
	}
	if lost || !fits {
		b[0] = 1
	}
	return b, fits
}

// rank orders the overrides for scarce space: first what concerns many tokens, then the deleted tokens.
func (s override) rank() int {
	switch {
	case !command.IsSettingOfOneToken(s.Name):
		return 0
	case !exists(s.Setting):
		return 1
	}
	return 2
}

// Load adds the overrides that Encode has returned for the same owner. It keeps any later ones that o has.
func (o *Overrides) Load(owner string, b []byte) error {
	f := &bytesutil.Fields{Left: b}
	lost, of := f.Uvarint() != 0, string(f.Bytes())
	var all []override
	for len(f.Left) > 0 && !f.Failed() {
		s := command.Setting{Name: string(f.Bytes()), Value: slices.Clone(f.Bytes()), CreateRevision: f.Uvarint(), ModifyRevision: f.Uvarint()}
		all = append(all, override{s, position{f.Uvarint(), f.Uvarint()}})
	}
	if f.Failed() {
		return errors.New("the overrides are malformed")
	}
	if of != owner {
		return nil
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	o.lost = o.lost || lost
	for _, s := range all {
		o.put(s)
	}
	return nil
}
