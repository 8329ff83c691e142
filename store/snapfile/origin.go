package snapfile

import (
	"encoding/json"
	"slices"
	"strings"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/recovery/epochs"
	"github.com/holdfast-db/holdfast/store/internal/schema"
)

// Origin holds what the successor of a lost cluster needs besides its records. Only a complete file that a
// member has written has it, and older releases did not record it.
type Origin struct {
	Epoch   uint64
	Lineage schema.Digest
	Stamp   command.Stamp
	Forks   []epochs.Fork    `json:",omitempty"`
	Outages command.Outages  `json:",omitempty"`
	Members []command.Member `json:",omitempty"`
	// Removed lists the IDs of the members that were removed permanently.
	Removed []string `json:",omitempty"`
}

// Observe updates Members and Removed. It must be called for each change, in order.
func (o *Origin) Observe(c *schema.Change) error {
	if id, ok := strings.CutPrefix(c.Rec.Key, schema.SpaceRemoved); ok && !slices.Contains(o.Removed, id) {
		o.Removed = append(o.Removed, strings.Clone(id))
	}
	if c.Table != schema.TableMember {
		return nil
	}
	o.Members = slices.DeleteFunc(o.Members, func(m command.Member) bool { return m.ID == c.Rec.Key })
	if c.Deleted {
		return nil
	}
	var m command.Member
	err := json.Unmarshal(c.Rec.Value, &m)
	o.Members = append(o.Members, m)
	return err
}

// ObservePage observes the revisions of a history page in the range (after, through]. It does not verify them.
func (o *Origin) ObservePage(page []byte, after, through uint64) error {
	return schema.EachChange(page, func(at schema.Position, enc []byte) error {
		if at.Rev <= after || at.Rev > through {
			return nil
		}
		var c schema.Change
		if err := c.DecodeUnverified(at, enc); err != nil {
			return err
		}
		return o.Observe(&c)
	})
}

// MoveTo makes o describe the state at p.
func (o *Origin) MoveTo(p command.PointInTime) error {
	o.Epoch, o.Stamp = p.Epoch, p.Stamp
	return o.Lineage.UnmarshalText([]byte(p.Lineage))
}
