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

// omissions names the settings whose overrides Encode had no room for. Reading one fails until the member
// has fetched it again, because the version in its state may grant a right that was withdrawn.
type omissions struct {
	names bytesutil.Bloom
	// common is set if a name concerns more than one token. Otherwise, no false match can stop all requests.
	common bool
}

var errOmitted = command.ErrCorrupt.With("this node had no disk space for a change of a token or a policy that this request may need, and has yet to fetch it again")

func (m omissions) has(name string) bool {
	return (m.common || command.IsSettingOfOneToken(name)) && name != command.SettingACLMode && m.names.MayContain(name)
}

// The flags at the start of the encoding.
const (
	flagLost = 1 << iota
	flagOmitsCommon
)

// Encode returns the overrides for Load, in at most limit bytes. If they do not all fit, it keeps only the names of
// some. owner is the ID of the member, because the revisions mean nothing to a node with other data.
//
//	flags | owner | omitted names | unverified | for each: name | value | create and modify revision | epoch | revision
func (o *Overrides) Encode(owner string, limit int) []byte {
	o.mu.Lock()
	all, lost, omitted, u := slices.Collect(maps.Values(o.settings)), o.lost, o.omitted, o.unverified
	o.mu.Unlock()
	slices.SortFunc(all, func(a, b override) int {
		return cmp.Or(cmp.Compare(a.rank(), b.rank()), strings.Compare(a.Name, b.Name))
	})
	header := func() []byte {
		var flags byte
		if lost {
			flags |= flagLost
		}
		if omitted.common {
			flags |= flagOmitsCommon
		}
		b := bytesutil.AppendText(bytesutil.AppendText([]byte{flags}, owner), []byte(omitted.names))
		return binary.AppendUvarint(binary.AppendUvarint(binary.AppendUvarint(b, u.after), u.until.Epoch), u.until.Revision)
	}
	kept, left := encodeOverrides(all, limit-len(header()))
	if len(left) > 0 || len(omitted.names) > limit/2 {
		omitted.names = omitted.names.Resized(limit / 2)
		kept, left = encodeOverrides(all, limit-len(header()))
	}
	for _, name := range left {
		omitted.names.Add(name)
		omitted.common = omitted.common || !command.IsSettingOfOneToken(name)
	}
	return append(header(), kept...)
}

// encodeOverrides returns the encoding of the overrides that fit in limit bytes, and the names of the others.
func encodeOverrides(all []override, limit int) (b []byte, left []string) {
	for _, s := range all {
		next := bytesutil.AppendText(bytesutil.AppendText(b, s.Name), string(s.Value))
		for _, n := range []uint64{s.CreateRevision, s.ModifyRevision, s.at.Epoch, s.at.Revision} {
			next = binary.AppendUvarint(next, n)
		}
		if len(next) <= limit {
			b = next
		} else {
			left = append(left, s.Name)
		}
	}
	return b, left
}

// rank orders the overrides for scarce space: the ACL mode, other settings that concern many tokens, and then
// the valid tokens. The name alone is enough to reject a deleted token.
func (s override) rank() int {
	switch {
	case s.Name == command.SettingACLMode:
		return 0
	case !command.IsSettingOfOneToken(s.Name):
		return 1
	case exists(s.Setting):
		return 2
	}
	return 3
}

// Load adds the overrides that Encode has returned for the same owner. It keeps any later ones that o has.
func (o *Overrides) Load(owner string, b []byte) error {
	f := &bytesutil.Fields{Left: b}
	flags, of, omitted := f.Uvarint(), string(f.Bytes()), slices.Clone(f.Bytes())
	u := unverified{f.Uvarint(), position{f.Uvarint(), f.Uvarint()}}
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
	if o.lost = o.lost || flags&flagLost != 0; len(omitted) > 0 {
		o.omitted = omissions{omitted, flags&flagOmitsCommon != 0}
	}
	o.unverified = cmp.Or(o.unverified, u)
	for _, s := range all {
		o.put(s)
	}
	return nil
}
