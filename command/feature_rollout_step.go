package command

import (
	"encoding/binary"

	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
)

// RolloutStep changes keys and the records of a rollout in one revision, or changes nothing if any of its
// conditions fails. Only the leader can issue it.
type RolloutStep struct {
	// Planned is the revision at which the leader decided on the step. The step fails if the cluster has been
	// recovered since, or if the setting named Record is not at the revision Index.
	Planned uint64
	Record  string
	Index   uint64
	// Restores marks a step of a rollback, which no quota or schema holds up.
	Restores bool
	Keys     Txn
	Settings SettingsChange
}

// Kind implements Command.
func (*RolloutStep) Kind() Kind { return KindRolloutStep }

func (c *RolloutStep) validate() error        { return c.Settings.validate() }
func (c *RolloutStep) op(i int) (TxnOp, bool) { return c.Keys.op(i) }

func (c *RolloutStep) withRoot(root string) Command {
	full := *c
	full.Keys = *c.Keys.withRoot(root).(*Txn)
	return &full
}

func (c *RolloutStep) traits() Traits {
	protocol := max(ProtocolFleets, protocolOfChanges(c.Settings.Changes))
	t := Traits{Right: RightLeader, Growth: c.Keys.traits().Growth, Protocol: protocol, Settings: c.Settings.Changes}
	if c.Restores {
		t.Growth = min(t.Growth, GrowsDisk)
	}
	return t
}

func (c *RolloutStep) append(b []byte) []byte {
	var restores byte
	if c.Restores {
		restores = 1
	}
	b = binary.AppendUvarint(append(b, restores), c.Planned)
	b = binary.AppendUvarint(bytesutil.AppendText(b, c.Record), c.Index)
	return c.Settings.append(c.Keys.append(b))
}

func decodeRolloutStep(body *reader) (*RolloutStep, error) {
	c := &RolloutStep{Restores: body.Byte() == 1, Planned: body.Uvarint(), Record: body.string(), Index: body.Uvarint()}
	keys, err := decodeTxn(body)
	if err != nil {
		return nil, err
	}
	if settings := decodeSettings(body); settings != nil { // otherwise body has failed
		c.Keys, c.Settings = *keys, *settings
	}
	return c, nil
}
