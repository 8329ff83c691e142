package acl

import (
	"cmp"
	"encoding/binary"
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/revocation"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
)

// Changed returns a channel that is closed when the result of Encode may have changed.
func (o *Overrides) Changed() <-chan struct{} { return o.changed.Wait() }

// The flags at the start of the encoding.
const (
	flagLost        = 1 << iota
	flagOmitsCommon // makes earlier versions apply revocation.Omitted to all settings
)

// Encode returns the arguments for revocation.File.Save. If the overrides do not all fit, the record keeps only the
// ACL mode. owner is the ID of the member, because the revisions mean nothing to a node with other data.
//
//	flags | owner | omissions | unverified | for each: name | value | create and modify revision | epoch | revision
func (o *Overrides) Encode(owner string, fits func([]byte) bool) (record []byte, ahead bool) {
	o.mu.Lock()
	all, lost, incomplete, u := slices.Collect(maps.Values(o.settings)), o.lost, o.incomplete, o.unverified
	o.mu.Unlock()
	slices.SortFunc(all, func(a, b override) int { return strings.Compare(a.Name, b.Name) })
	encode := func(omits bool) []byte {
		flags, omissions := byte(0), ""
		if omits {
			flags, omissions = flagOmitsCommon, revocation.Omitted
		}
		if lost {
			flags |= flagLost
		}
		b := bytesutil.AppendText(bytesutil.AppendText([]byte{flags}, owner), omissions)
		b = appendNumbers(b, u.after, u.until.Epoch, u.until.Revision)
		for _, s := range all {
			if !omits || s.Name == command.SettingACLMode {
				b = bytesutil.AppendText(bytesutil.AppendText(b, s.Name), s.Value)
				b = appendNumbers(b, s.CreateRevision, s.ModifyRevision, s.at.Epoch, s.at.Revision)
			}
		}
		return b
	}
	if record = encode(incomplete); !fits(record) {
		record = encode(true)
	}
	return record, incomplete || len(all) > 0
}

func appendNumbers(b []byte, numbers ...uint64) []byte {
	for _, n := range numbers {
		b = binary.AppendUvarint(b, n)
	}
	return b
}

// Load adds the overrides that Encode has returned for the same owner. It keeps any later ones that o has.
// It reports whether the record leaves out revocations; see SetIncomplete.
func (o *Overrides) Load(owner string, b []byte) (omits bool, err error) {
	f := &bytesutil.Fields{Left: b}
	flags, of, omissions := f.Uvarint(), string(f.Bytes()), f.Bytes()
	u := unverified{f.Uvarint(), position{f.Uvarint(), f.Uvarint()}}
	var all []override
	for len(f.Left) > 0 && !f.Failed() {
		s := command.Setting{Name: string(f.Bytes()), Value: slices.Clone(f.Bytes()), CreateRevision: f.Uvarint(), ModifyRevision: f.Uvarint()}
		all = append(all, override{s, position{f.Uvarint(), f.Uvarint()}})
	}
	if f.Failed() {
		return false, errors.New("the overrides are malformed")
	}
	if of != owner {
		return false, nil
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	o.lost = o.lost || flags&flagLost != 0
	o.unverified = cmp.Or(o.unverified, u)
	for _, s := range all {
		o.put(s)
	}
	return len(omissions) > 0, nil
}
