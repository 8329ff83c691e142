package acl

import (
	"encoding/binary"
	"encoding/json"
	"errors"

	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
)

// storedOverrides is the form in which overrides survive a restart. Its JSON follows a CRC-32C.
type storedOverrides struct {
	// Owner is the ID of the member, because the revisions mean nothing to a node with other data.
	Owner  string                    `json:"owner"`
	Tokens map[string]storedOverride `json:"tokens"`
}

type storedOverride struct {
	Epoch    uint64       `json:"epoch"`
	Revision uint64       `json:"revision"`
	Records  tokenRecords `json:"records"`
}

// Changed returns a channel that is closed when the result of Encode may have changed.
func (o *Overrides) Changed() <-chan struct{} { return o.changed.Wait() }

// Encode returns the overrides of the member with the given ID for Load, or nil if there are none.
func (o *Overrides) Encode(owner string) []byte {
	stored := storedOverrides{owner, map[string]storedOverride{}}
	o.mu.Lock()
	for hash, t := range o.tokens {
		if t.overridden {
			stored.Tokens[hash] = storedOverride{t.epoch, t.revision, t.records}
		}
	}
	o.mu.Unlock()
	if len(stored.Tokens) == 0 {
		return nil
	}
	body := bytesutil.MustJSON(stored)
	return append(binary.BigEndian.AppendUint32(nil, bytesutil.CRC32C(0, body)), body...)
}

// Load adds the overrides that Encode has returned for the same owner. It keeps any later result of a
// comparison that o already has.
func (o *Overrides) Load(owner string, b []byte) error {
	if len(b) < 4 || binary.BigEndian.Uint32(b) != bytesutil.CRC32C(0, b[4:]) {
		return errors.New("the checksum does not match")
	}
	var stored storedOverrides
	if err := json.Unmarshal(b[4:], &stored); err != nil || stored.Owner != owner {
		return err
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.tokens == nil {
		o.tokens = map[string]checkedToken{}
	}
	for hash, t := range stored.Tokens {
		if !o.tokens[hash].isAfter(t.Epoch, t.Revision) {
			o.tokens[hash] = checkedToken{digest: t.Records.digest(), epoch: t.Epoch, revision: t.Revision, overridden: true, records: t.Records}
		}
	}
	return nil
}
